# The dashboard on a port of every node, for a CephCluster with `dashboard.ssl: false`.
# The password crosses the network unencrypted: use this only on a trusted network.
apiVersion: v1
kind: Service
metadata:
  name: rook-ceph-mgr-dashboard-external-http
  namespace: rook-ceph
spec:
  type: NodePort
  selector: {app: rook-ceph-dashboard}
  ports:
  - {name: http, port: 7000}
