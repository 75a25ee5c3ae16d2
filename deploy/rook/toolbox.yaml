# A pod with the `nacre` command and the administrator's credential:
#
#   kubectl -n rook-ceph exec -it deploy/rook-ceph-tools -- bash
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rook-ceph-tools
  namespace: rook-ceph
  labels: {app: rook-ceph-tools}
spec:
  selector:
    matchLabels: {app: rook-ceph-tools}
  template:
    metadata:
      labels: {app: rook-ceph-tools}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      tolerations:
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      containers:
      - name: rook-ceph-tools
        image: nacre:0.4.0
        imagePullPolicy: IfNotPresent
        args: [pod, toolbox]
        resources: {requests: {cpu: 5m, memory: 16Mi}}
        workingDir: /tmp
        env:
        - {name: NACRE_CLUSTER, value: /run/nacre/keyring.nacre}
        - {name: NACRE_NODES_POOL, value: nacre-csi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: secret, mountPath: /etc/nacre/secret, readOnly: true}
        - {name: run, mountPath: /run/nacre}
      volumes:
      - {name: secret, secret: {secretName: rook-ceph-admin}}
      - {name: run, emptyDir: {medium: Memory}}
