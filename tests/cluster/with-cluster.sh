#!/bin/bash
# with-cluster.sh COMMAND...: run COMMAND beside a one-node Kubernetes, with KUBECONFIG and NODE_IP set.
# Both run in network, mount and PID namespaces of their own, which end with COMMAND.
# Pods reach servers that COMMAND starts at NODE_IP. There are no Services and there is no DNS.
set -euo pipefail
. "$(dirname "$0")/env.sh"

if [ -z "${CLUSTER_STATE:-}" ]; then
  [ -f "$CLUSTER_CACHE/images.tar" ] || { echo "run tests/cluster/prepare.sh first" >&2; exit 2; }
  # The kubelet's cgroup is not namespaced, so two clusters would evict each other's pods.
  exec 9>/run/lock/journal-bridge-cluster.lock
  flock -n 9 || { echo "another test cluster is running" >&2; exit 2; }
  if pgrep -x kubelet >/dev/null; then
    echo "a kubelet is running on this machine; use a machine without one" >&2
    exit 2
  fi
  CLUSTER_STATE=$(mktemp -d)
  export CLUSTER_STATE
  unshare --net --mount --pid --fork --mount-proc --kill-child bash "$0" "$@" &
  namespace=$!
  clean_up() {
    set +e
    kill -KILL $namespace 2>/dev/null # unshare ignores SIGTERM
    wait $namespace 2>/dev/null
    for _ in {1..20}; do
      find /sys/fs/cgroup/{,*/}kubepods -depth -type d -exec rmdir {} + 2>/dev/null
      compgen -G '/sys/fs/cgroup/*/kubepods' >/dev/null || [ -d /sys/fs/cgroup/kubepods ] || break
      sleep 0.25
    done
    rm -rf "$CLUSTER_STATE"
  }
  trap clean_up EXIT
  trap 'exit 143' TERM INT
  wait $namespace
  exit
fi

[ $$ = 1 ] || { echo "CLUSTER_STATE is set outside the cluster's namespaces; unset it" >&2; exit 2; }
export NODE_IP=10.244.0.1 KUBECONFIG=$CLUSTER_STATE/kubeconfig KUBECACHEDIR=$CLUSTER_STATE/kubectl-cache
pushd "$CLUSTER_STATE" >/dev/null

# await LOG COMMAND...: repeat COMMAND until it succeeds; after two minutes print LOG and fail.
await() {
  local deadline=$((SECONDS + 120))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: ${*:2}" >&2; tail -n 20 "$1" >&2; exit 1; }
    sleep 0.5
  done
}

start_network() {
  ip link set lo up
  ip link add pods0 type bridge
  ip address add $NODE_IP/24 dev pods0
  ip link set pods0 up
  ip route add default dev pods0 # the kubelet wants a default route; it leads nowhere
}

# Every component authenticates with one administrator token: RBAC is not under test.
start_control_plane() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens.csv
  openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=test-cluster \
    -addext "subjectAltName=IP:$NODE_IP" -keyout cluster.key -out cluster.crt 2>/dev/null
  cat >kubeconfig <<EOF
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://$NODE_IP:6443", certificate-authority: $PWD/cluster.crt}}]
users: [{name: admin, user: {token: "$token"}}]
EOF
  chmod 600 kubeconfig
  etcd --data-dir etcd --unsafe-no-fsync >etcd.log 2>&1 &
  kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$NODE_IP \
    --service-cluster-ip-range=10.96.0.0/16 --token-auth-file=tokens.csv --authorization-mode=RBAC \
    --tls-cert-file=cluster.crt --tls-private-key-file=cluster.key \
    --kubelet-preferred-address-types=InternalIP --service-account-issuer=test-cluster \
    --service-account-key-file=cluster.key --service-account-signing-key-file=cluster.key \
    >apiserver.log 2>&1 &
  await apiserver.log kubectl get --raw /readyz
  kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
    --root-ca-file=cluster.crt --flex-volume-plugin-dir="$PWD/plugins" >controllers.log 2>&1 &
  kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 >scheduler.log 2>&1 &
}

# The kubelet and containerd write to fixed paths and machine-wide kernel settings: give them copies.
shield_the_machine() {
  local setting folder
  for setting in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops} kernel/keys/root_max{keys,bytes}; do
    [ -e "/proc/sys/$setting" ] || continue
    cat "/proc/sys/$setting" >"sysctl.${setting##*/}"
    mount --bind "sysctl.${setting##*/}" "/proc/sys/$setting"
  done
  for folder in /run/{containerd,netns} /var/lib/{cni,kubelet} /var/log/containers; do
    mkdir -p $folder
    mount -t tmpfs tmpfs $folder
  done
}

start_container_runtime() {
  mkdir cni
  cat >cni/pods.conflist <<EOF
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods0",
  "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.244.0.0/24", "gateway": "$NODE_IP"}]]}}]}
EOF
  cat >containerd.toml <<EOF
version = 2
root = "$PWD/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/sandbox:test"
  restrict_oom_score_adj = true
  cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
EOF
  containerd --config containerd.toml >containerd.log 2>&1 &
  await containerd.log ctr version
  ctr --namespace k8s.io images import "$CLUSTER_CACHE/images.tar" >/dev/null
}

start_kubelet() {
  cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
resolvConf: ""
clusterDNS: [$NODE_IP]
makeIPTablesUtilChains: false
evictionHard: {nodefs.available: 1%, imagefs.available: 1%, memory.available: 100Mi}
imageGCHighThresholdPercent: 100
podLogsDir: $PWD/pod-logs
volumePluginDir: $PWD/plugins
EOF
  kubelet --config=kubelet.yaml --kubeconfig=kubeconfig --hostname-override=node --node-ip=$NODE_IP \
    >kubelet.log 2>&1 &
  await kubelet.log kubectl wait --for=condition=Ready node/node --timeout=1s
  await controllers.log kubectl get serviceaccount default
}

start_network
shield_the_machine
start_container_runtime
start_control_plane
start_kubelet
echo "Kubernetes $KUBERNETES_VERSION is up after $SECONDS s"
popd >/dev/null
"$@"
