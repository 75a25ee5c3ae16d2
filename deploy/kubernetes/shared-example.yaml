# A shared claim, and two pods that write to it, on different nodes if there are several.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: shared
spec:
  storageClassName: nacre-shared
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: writers
spec:
  replicas: 2
  selector:
    matchLabels: {app: writers}
  template:
    metadata:
      labels: {app: writers}
    spec:
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels: {app: writers}
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsUser: 1000
        fsGroup: 1000
        # Without this, each start of a pod changes the group of every file.
        fsGroupChangePolicy: OnRootMismatch
      containers:
      - name: writer
        image: busybox:1.36
        command: [sh, -c, "echo $HOSTNAME >>/data/log; exec sleep infinity"]
        volumeMounts:
        - {name: data, mountPath: /data}
      volumes:
      - name: data
        persistentVolumeClaim:
          claimName: shared
