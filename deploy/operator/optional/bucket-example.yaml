# A class for buckets in the object store `objects`, and a claim for one.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: nacre-bucket
provisioner: nacre.io/bucket
reclaimPolicy: Delete # Deleting a claim deletes its objects. Retain keeps them.
parameters:
  objectStoreName: objects
---
apiVersion: objectbucket.io/v1alpha1
kind: ObjectBucketClaim
metadata:
  name: photos
spec:
  storageClassName: nacre-bucket
  generateBucketName: photos
  additionalConfig:
    maxSize: 10Gi
