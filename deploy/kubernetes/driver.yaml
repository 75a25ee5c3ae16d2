# Nacre's CSI driver: block and shared volumes. docs/guide/kubernetes-volumes.md says what comes first.
#
#   controller  makes, grows, snapshots and removes volumes: two copies, of which one works
#   node        on each machine: makes volumes devices, and mounts them
#   keeper      on each machine: holds the devices while "node" is replaced. Never restart it lightly
#
# Needs Kubernetes 1.32 or newer, and 1.34 for VolumeAttributesClasses: the resizer requires that.
apiVersion: v1
kind: Namespace
metadata:
  name: nacre
  labels: # "node" and "keeper" make devices and mounts of the machine.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.nacre.io
spec:
  # The cluster itself sees to it that a volume has one writer: no VolumeAttachments that a dead node
  # could leave behind.
  attachRequired: false
  podInfoOnMount: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: controller
  namespace: nacre
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels: {app: nacre-controller}
  template:
    metadata:
      labels: {app: nacre-controller}
    spec:
      serviceAccountName: controller
      priorityClassName: system-cluster-critical
      # Often only the machines themselves reach the storage.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      affinity:
        podAntiAffinity:
          # Two on one machine would be called the same, and both take themselves for the leader.
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app: nacre-controller}
      containers:
      - name: nacre
        image: nacre:0.4.0
        resources: {requests: {cpu: 50m, memory: 64Mi}}
        imagePullPolicy: IfNotPresent
        command: [nacre, csi, --socket, /csi/csi.sock]
        env:
        - {name: NACRE_CLUSTER, value: /etc/nacre/kubernetes.nacre}
        volumeMounts:
        - {name: socket, mountPath: /csi}
        - {name: credential, mountPath: /etc/nacre, readOnly: true}
      - name: provisioner
        image: registry.k8s.io/sig-storage/csi-provisioner:v6.3.0
        resources: {requests: {cpu: 5m, memory: 32Mi}}
        # The driver answers each call within 10 s.
        args: [--csi-address=/csi/csi.sock, --leader-election, --extra-create-metadata, --timeout=15s]
        volumeMounts:
        - {name: socket, mountPath: /csi}
      - name: resizer
        image: registry.k8s.io/sig-storage/csi-resizer:v2.2.0
        resources: {requests: {cpu: 5m, memory: 32Mi}}
        args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=15s]
        volumeMounts:
        - {name: socket, mountPath: /csi}
      - name: snapshotter
        image: registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0
        resources: {requests: {cpu: 5m, memory: 32Mi}}
        args:
        - --csi-address=/csi/csi.sock
        - --leader-election
        - --extra-create-metadata
        - --timeout=15s
        - --feature-gates=CSIVolumeGroupSnapshot=$(GROUP_SNAPSHOTS)
        env: # See group-snapshots.yaml. Without its CRDs, "true" stops all snapshots.
        - {name: GROUP_SNAPSHOTS, value: "false"}
        volumeMounts:
        - {name: socket, mountPath: /csi}
      volumes:
      - {name: socket, emptyDir: {}}
      - {name: credential, secret: {secretName: nacre, defaultMode: 0400}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: node
  namespace: nacre
spec:
  selector:
    matchLabels: {app: nacre-node}
  template:
    metadata:
      labels: {app: nacre-node}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      # The machine's name tells others who has a volume, and its processes who keeps one busy.
      hostNetwork: true
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      tolerations:
      - operator: Exists
      containers:
      - name: nacre
        image: nacre:0.4.0
        resources: {requests: {cpu: 500m, memory: 128Mi}}
        imagePullPolicy: IfNotPresent
        command:
        - nacre
        - node
        - serve
        - --wait-for-keeper
        - --kubelet=/var/lib/kubelet
        - --node-name=$(NODE_NAME)
        env:
        - name: NODE_NAME
          valueFrom:
            fieldRef: {fieldPath: spec.nodeName}
        - {name: NACRE_CLUSTER, value: /etc/nacre/kubernetes.nacre}
        securityContext:
          privileged: true
        # No liveness probe: it would restart the driver when the cluster is slow.
        volumeMounts:
        - {name: credential, mountPath: /etc/nacre, readOnly: true}
        - {name: devices, mountPath: /dev}
        # What is mounted here has to reach pods, and to outlive this container.
        - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
        - {name: state, mountPath: /run/nacre, mountPropagation: Bidirectional}
      volumes:
      - name: kubelet
        hostPath: {path: /var/lib/kubelet, type: Directory}
      - name: devices
        hostPath: {path: /dev, type: Directory}
      - name: state
        hostPath: {path: /run/nacre, type: DirectoryOrCreate}
      - {name: credential, secret: {secretName: nacre, defaultMode: 0400}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: keeper
  namespace: nacre
spec:
  # A new version comes when its pod is deleted by hand, on a machine without volumes.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels: {app: nacre-keeper}
  template:
    metadata:
      labels: {app: nacre-keeper}
    spec:
      automountServiceAccountToken: false
      # It hands devices only to processes that it can see.
      hostPID: true
      priorityClassName: system-node-critical
      tolerations:
      - operator: Exists
      containers:
      - name: nacre
        image: nacre:0.4.0
        resources: {requests: {cpu: 5m, memory: 16Mi}}
        imagePullPolicy: IfNotPresent
        command: [nacre, node, keep]
        securityContext:
          privileged: true
        volumeMounts:
        - {name: state, mountPath: /run/nacre, mountPropagation: HostToContainer}
      volumes:
      - name: state
        hostPath: {path: /run/nacre, type: DirectoryOrCreate}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: controller
  namespace: nacre
---
# What the controller asks of Kubernetes: its three sidecars, and itself when a machine is lost.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: nacre-controller
rules:
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, update]
- apiGroups: [""]
  resources: [persistentvolumeclaims/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, delete]
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  resources: [events]
  verbs: [list, watch, create, update, patch]
- apiGroups: [storage.k8s.io]
  resources: [storageclasses, csinodes, volumeattachments, volumeattributesclasses]
  verbs: [get, list, watch]
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshots]
  verbs: [get, list, watch, update]
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshotclasses]
  verbs: [get, list, watch]
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshotcontents]
  verbs: [get, list, watch, update, patch]
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshotcontents/status]
  verbs: [update, patch]
- apiGroups: [groupsnapshot.storage.k8s.io]
  resources: [volumegroupsnapshotclasses]
  verbs: [get, list, watch]
- apiGroups: [groupsnapshot.storage.k8s.io]
  resources: [volumegroupsnapshotcontents]
  verbs: [get, list, watch, update, patch]
- apiGroups: [groupsnapshot.storage.k8s.io]
  resources: [volumegroupsnapshotcontents/status]
  verbs: [update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: nacre-controller
subjects:
- {kind: ServiceAccount, name: controller, namespace: nacre}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: nacre-controller}
---
# By leases the copies agree on who works.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: controller
  namespace: nacre
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, list, watch, create, update, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: controller
  namespace: nacre
subjects:
- {kind: ServiceAccount, name: controller, namespace: nacre}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
---
# Whether the kubelet of a machine is silent as well.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: nacre-controller
  namespace: kube-node-lease
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: nacre-controller
  namespace: kube-node-lease
subjects:
- {kind: ServiceAccount, name: controller, namespace: nacre}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: nacre-controller}
