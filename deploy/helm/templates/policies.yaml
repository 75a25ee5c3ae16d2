{{- /* The operator and the driver refuse the same, but only after it has been applied. */ -}}
{{- define "nacre.policy" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ first . }}
spec: {policyName: {{ first . }}, validationActions: [Deny]{{ last . }}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ first . }}
spec:
  failurePolicy: Ignore
{{- end }}
{{- if .Values.admissionPolicies }}
{{- $drivers := list "csi.nacre.io" }}
{{- $buckets := list "nacre.io/bucket" }}
{{- $groups := list "nacre.io" }}
{{ .Files.Get "definitions/nacre-policies.yaml" | trim }}
{{- if .Values.rook }}
{{- $drivers = concat $drivers (list "rook-ceph.rbd.csi.ceph.com" "rook-ceph.cephfs.csi.ceph.com") }}
{{- $buckets = append $buckets (print .Release.Namespace ".ceph.rook.io/bucket") }}
{{- $groups = append $groups "ceph.rook.io" }}
---
{{ .Files.Get "definitions/rook-policies.yaml" | trim }}
{{- end }}
{{- include "nacre.policy" (list "namespace.nacre.io" "") }}
  matchConstraints:
    resourceRules:
    - {apiGroups: {{ toJson $groups }}, apiVersions: ["*"], operations: [CREATE], resources: ["*"]}
  validations:
  - expression: request.namespace == '{{ .Release.Namespace }}' || request.kind.kind.startsWith('CephBucket')
    message: "metadata.namespace: the operator reads this kind only in {{ .Release.Namespace }}"
{{- include "nacre.policy" (list "classes.nacre.io" "") }}
  matchConstraints:
    resourceRules:
    - {apiGroups: [storage.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [storageclasses]}
  matchConditions:
  - {name: own, expression: 'object.provisioner in {{ concat $drivers $buckets | toJson }}'}
  variables:
  - {name: given, expression: 'has(object.parameters) ? object.parameters : {}'}
  - {name: bucket, expression: object.provisioner.endsWith('/bucket')}
  - {name: shared, expression: "'fsName' in variables.given"}
  - name: known
    expression: >-
      variables.bucket ? ['objectStoreName', 'objectStoreNamespace', 'region', 'bucketName'] :
      ['pool', 'clusterID', 'deletion', 'iops', 'bandwidth', 'burst', 'encrypted', 'encryptionType', 'encryptionKMSID'] +
      (variables.shared ? ['fsName', 'uid', 'gid', 'mode'] :
      ['dataPool', 'topologyConstrainedPools', 'imageFormat', 'imageFeatures'])
  - name: unknown
    expression: variables.given.filter(k, !(k in variables.known) && !k.startsWith('csi.storage.k8s.io/'))
  - {name: type, expression: "variables.given[?'csi.storage.k8s.io/fstype'].orValue('')"}
  validations:
  - expression: size(variables.unknown) == 0
    messageExpression: "'parameters.' + variables.unknown[0] + ' is unknown: use ' + variables.known.join(', ')"
  - expression: "!variables.bucket || 'objectStoreName' in variables.given"
    message: "parameters.objectStoreName: name an object store"
  - expression: variables.shared || !object.provisioner.contains('.cephfs.')
    message: "parameters.fsName: name a file system"
  - expression: "!variables.shared || !object.provisioner.contains('.rbd.')"
    message: "parameters.fsName needs the provisioner rook-ceph.cephfs.csi.ceph.com"
  - expression: variables.shared || variables.type in ['', 'ext4', 'xfs', 'btrfs']
    message: "csi.storage.k8s.io/fstype: use ext4, xfs or btrfs"
  - expression: "!variables.shared || variables.type in ['', 'nacre'] || object.provisioner.contains('.cephfs.')"
    message: "csi.storage.k8s.io/fstype: a shared volume is not formatted, so remove it"
  - expression: "!variables.shared || !(variables.given[?'encrypted'].orValue('').lowerAscii() in ['true', 't', '1'])"
    message: "parameters.encrypted: only block volumes can be encrypted"
  - expression: variables.given[?'imageFormat'].orValue('2') == '2'
    message: 'parameters.imageFormat: use "2"'
  - expression: >-
      variables.given[?'imageFeatures'].orValue('').split(',').all(f,
      f.trim() in ['', 'layering', 'exclusive-lock', 'object-map', 'fast-diff', 'deep-flatten'])
    message: "parameters.imageFeatures: use layering, exclusive-lock, object-map, fast-diff or deep-flatten"
{{- /* COSI's controller would bind a Bucket to any claim that names it, in any namespace. */}}
{{- include "nacre.policy" (list "cosi.nacre.io" "") }}
  matchConstraints:
    resourceRules:
    - {apiGroups: [objectstorage.k8s.io], apiVersions: [v1alpha1], operations: [UPDATE], resources: [buckets]}
  variables:
  - {name: first, expression: "object.metadata.?annotations[?'nacre.io/claim'].orValue('')"}
  validations:
  - expression: >-
      variables.first == '' || object.spec.?bucketClaim == oldObject.spec.?bucketClaim ||
      variables.first == object.spec.?bucketClaim[?'namespace'].orValue('') + '/' + object.spec.?bucketClaim.?name.orValue('')
    messageExpression: "'this Bucket belongs to the claim ' + variables.first + ', as its annotation nacre.io/claim says'"
{{- /* A new claim does not name its driver yet, so the driver refuses its size. */}}
{{- $cluster := ternary "{apiVersion: ceph.rook.io/v1, kind: CephCluster}" "{apiVersion: nacre.io/v1alpha1, kind: Cluster}" .Values.rook }}
{{- $reference := printf ", paramRef: {namespace: %s, selector: {}, parameterNotFoundAction: Allow}" .Release.Namespace }}
{{- include "nacre.policy" (list "sizes.nacre.io" $reference) }}
  paramKind: {{ $cluster }}
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [persistentvolumeclaims]}
  matchConditions:
  - name: own
    expression: >-
      object.metadata.?annotations[?'volume.kubernetes.io/storage-provisioner'].orValue('') in {{ toJson $drivers }}
  variables:
  - {name: size, expression: quantity(object.spec.resources.requests.storage)}
  - {name: disks, expression: 'params.?status.?disks.orValue([]).map(d, int(d.?sizeBytes.orValue(0))).sum()'}
  validations:
  - expression: >-
      !variables.size.isGreaterThan(quantity(oldObject.spec.resources.requests.storage)) || variables.disks == 0 ||
      !variables.size.isGreaterThan(quantity('64Ti')) || !variables.size.isGreaterThan(quantity(string(variables.disks)))
    message: "spec.resources.requests.storage is more than 64 TiB and than all disks together: request less"
{{- end }}
