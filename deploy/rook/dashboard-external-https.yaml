# The dashboard on a port of every node, for a CephCluster with `dashboard.ssl: true`.
apiVersion: v1
kind: Service
metadata:
  name: rook-ceph-mgr-dashboard-external-https
  namespace: rook-ceph
spec:
  type: NodePort
  selector: {app: rook-ceph-dashboard}
  ports:
  - {name: https, port: 8443}
