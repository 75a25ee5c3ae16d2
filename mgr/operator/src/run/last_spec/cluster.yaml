image: registry.example.com/nacre:1
allowedTopicEndpoints: ["https://hooks.example.com"]
restartPodsWithDeadMounts: true
annotations: {all: {team: storage}}
cleanupPolicy: {confirmation: yes-really-destroy-data}
mon:
  count: 5
  volumeClaimTemplate: {spec: {resources: {requests: {storage: 10Gi}}}}
  stretchCluster: {zones: [{name: a}, {name: b}, {name: c, arbiter: true}]}
placement:
  nodeSelector: {role: storage}
  tolerations: [{key: a}, {key: b, effect: NoExecute, tolerationSeconds: 30}]
  osd: {tolerations: [{key: c}]}
resources: {osd: {limits: {memory: 4Gi}}, csiNode: {requests: {cpu: 1}}}
storage:
  useAllNodes: true
  encrypted: true
  storageClassDeviceSets:
    - name: fast
      count: 3
      volumeClaimTemplates: [{spec: {volumeMode: Block, resources: {requests: {storage: 1Ti}}}}]
