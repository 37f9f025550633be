#!/bin/bash
# Installs Kubernetes and builds the images for with-cluster.sh, which has no outside network.
# Needs no container registry: a Debian image built here stands in for the Python base image.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/cluster/env.sh
[ "$(id -u)" = 0 ] || { echo "the cluster tests need root" >&2; exit 1; }
mkdir -p "$CLUSTER_CACHE"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

missing=()
for package in buildah runc containerd containernetworking-plugins iptables iproute2 mmdebstrap openssl procps; do
  [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
done
if [ ${#missing[@]} -gt 0 ]; then
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-upgrade --no-install-recommends "${missing[@]}"
fi

if [ ! -x "$CLUSTER_CACHE/conda/bin/kubelet" ]; then
  micromamba create -q -y --override-channels -c conda-forge -p "$CLUSTER_CACHE/conda" \
    kubernetes-{server,node,client}="$KUBERNETES_VERSION" etcd=3.4.16
fi

buildah=(buildah --root "$CLUSTER_CACHE/store" --runroot "$CLUSTER_CACHE/store-run" --storage-driver overlay)
base=localhost/python-base:$(cat .python-version)
sandbox=localhost/sandbox:test
if ! "${buildah[@]}" inspect --type image $base >/dev/null 2>&1; then
  mmdebstrap --quiet --variant=minbase --include=ca-certificates \
    --dpkgopt='path-exclude=/usr/share/'{doc,man,locale}'/*' bookworm "$scratch/base.tar" </dev/null
  container=$("${buildah[@]}" from scratch)
  "${buildah[@]}" add -q "$container" "$scratch/base.tar" / >/dev/null
  # Debian's Python is too old.
  micromamba create -q -y --override-channels -c conda-forge -p "$scratch/python" \
    --relocate-prefix /usr/local python="$(cat .python-version)" pip
  "${buildah[@]}" add -q "$container" "$scratch/python" /usr/local >/dev/null
  "${buildah[@]}" config --env PATH=/usr/local/bin:/usr/bin:/bin --env LANG=C.UTF-8 "$container"
  "${buildah[@]}" commit -q --rm "$container" $base >/dev/null
  # Holds a pod's namespaces open, in place of Kubernetes' pause image.
  container=$("${buildah[@]}" from --pull-never $base)
  "${buildah[@]}" config --entrypoint '["sleep", "infinity"]' --cmd '' --user 65535 "$container"
  "${buildah[@]}" commit -q --rm "$container" $sandbox >/dev/null
fi

# The chart's default image name, so that the test can install with `config` alone.
relay=docker.io/library/journal-bridge:$(sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
projection=localhost/shop-projection:test
# pip trusts the certificates that this machine trusts. Both files are mounted, not copied.
certificates=/etc/ssl/certs/ca-certificates.crt
printf '[global]\ncert = %s\n' $certificates >"$scratch/pip.conf"
flags=(--runtime runc --network host --pull-never --ulimit nofile=1024:4096 --ulimit nproc=4096:8192
  -v "$certificates:$certificates:ro" -v "$scratch/pip.conf:/etc/pip.conf:ro")
make --no-print-directory image ENGINE="${buildah[*]}" BUILD_FLAGS="-q ${flags[*]}" BASE=$base IMAGE="$relay"
"${buildah[@]}" build -q "${flags[@]}" --build-arg BASE="$relay" --tag $projection tests/cluster/projection

# One OCI archive, in which the images share their layers.
for image in $sandbox "$relay" $projection; do
  "${buildah[@]}" push -q --disable-compression "$image" "oci:$scratch/images:$image"
done
tar -C "$scratch/images" -cf "$CLUSTER_CACHE/images.tar" .
"${buildah[@]}" rmi --prune >/dev/null
