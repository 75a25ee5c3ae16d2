# Generated from deploy/helm by deploy/render.
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: nacre-operator
  namespace: nacre
  labels: {app: nacre-operator}
spec:
  replicas: 1
  # Recreate would wait for a pod that was left on a lost node.
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels: {app: nacre-operator}
  template:
    metadata:
      labels: {app: nacre-operator}
    spec:
      serviceAccountName: nacre-operator
      priorityClassName: system-cluster-critical
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 5
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 5
      containers:
      - name: operator
        image: nacre:0.4.0
        imagePullPolicy: IfNotPresent
        args:
        - operator
        - run
        - --kubelet-dir=/var/lib/kubelet
        - --csi-provisioner-image=registry.k8s.io/sig-storage/csi-provisioner:v6.3.0
        - --csi-resizer-image=registry.k8s.io/sig-storage/csi-resizer:v2.2.0
        - --csi-snapshotter-image=registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0
        env:
        - name: NACRE_PROGRESS_FILE
          value: /tmp/progress
        - name: NACRE_NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
        # Huge pages would add several MiB before the operator can turn them off.
        - name: MIMALLOC_ALLOW_THP
          value: "0"
        # The default image of the daemons.
        - name: NACRE_IMAGE
          value: nacre:0.4.0
        # While the operator is unready, the CSI controller's pod withdraws the cluster's status.
        readinessProbe:
          exec:
            command: [sh, -c, 'at=$(cat /tmp/progress); [ -z "$at" ] || [ $(($(date +%s) - at)) -lt 60 ]']
          periodSeconds: 10
          timeoutSeconds: 10
        resources:
          requests:
            cpu: 10m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
      volumes:
      - {name: tmp, emptyDir: {medium: Memory}}
