# An S3 service inside the Kubernetes cluster, and one account.
apiVersion: nacre.io/v1alpha1
kind: ObjectStore
metadata:
  name: objects
  namespace: nacre
spec:
  dataPool:
    replicated: {size: 3}
  gateway:
    instances: 2
    port: 80 # plain HTTP; for HTTPS, replace it with `securePort: 443`
---
apiVersion: nacre.io/v1alpha1
kind: ObjectStoreUser
metadata:
  name: alice
  namespace: nacre
spec:
  store: objects
