# Sourced by the scripts in this folder: where the cluster's programs and images are kept.
KUBERNETES_VERSION=1.34.3
CLUSTER_CACHE=${BRIDGE_CACHE:-$HOME/.cache/journal-bridge}/cluster-$KUBERNETES_VERSION
export PATH="$CLUSTER_CACHE/conda/bin:$PATH"
