#!/bin/sh
# Restores a snapshot into each volume of kubernetes.yaml. Then apply that manifest again.
set -eu
snapshot=${1:?give the snapshot file}
raftctl snapshot verify "$snapshot"

kubectl scale statefulset/store --replicas 0
kubectl wait --for delete pod -l app=store
for n in 1 2 3; do
  kubectl apply -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: restore}
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: restore
      image: raft:local
      command: [sleep, infinity]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-store-$n}}]
END
  kubectl wait --for condition=Ready pod/restore
  kubectl cp "$snapshot" restore:/tmp/backup.snap
  kubectl exec restore -- sh -c '[ ! -e /data/node ] || mv /data/node /data/node.old'
  kubectl exec restore -- raftctl snapshot restore /tmp/backup.snap $n=/data/node --cluster raft \
    --members 1=store-1.store-members:8001,2=store-2.store-members:8001,3=store-3.store-members:8001
  kubectl delete pod restore --now
done
