apiVersion: v2
name: nacre
description: The operator of Nacre, which runs block, file and S3 storage on the disks of the nodes
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.32.0-0"
