# shellcheck shell=bash
# Helm's commands for the release. Those named `begin_…` do not wait for the pods.

VALUES=$CHECKOUT/dev/kubelet/values

begin_install() { helm install "$RELEASE" "$CHART" -f "$VALUES/small.yaml" --set "${KUBELET_VALUES:-}" --timeout "$TIMEOUT" "$@"; }
begin_upgrade() { helm upgrade "$RELEASE" "$CHART" --reuse-values --timeout "$TIMEOUT" "$@"; }
install_release() { begin_install --wait "$@"; }
upgrade() { begin_upgrade --wait "$@"; }
roll_back() { helm rollback "$RELEASE" --wait --timeout "$TIMEOUT" "$@"; }
assert_deployed() { prints '^STATUS: deployed' helm status "$RELEASE"; }

# The first step of most stories.
install_and_write() { # COUNT ARGUMENT...
    step "install with replicas=$1"
    install_release --set "replicas=$1" "${@:2}"
    assert_healthy "$1"
    start_writer
}

resize() { # COUNT
    step "resize to $1"
    upgrade --set "replicas=$1"
    assert_healthy "$1"
}

uninstall() {
    helm uninstall "$RELEASE" --wait --timeout "$TIMEOUT"
    eventually has_pods 0
}

# Waits until a backup ends with a new write, and so has all earlier ones. The writer must not run.
await_backup() {
    local revision
    revision=$(write_key)
    eventually prints "revisions [0-9]+ to $revision\\b" kubectl exec "$RELEASE-metastore-0" -- metastore snapshot list /backups/shop
}

# Installs the chart and the program that `run` has prepared for this story.
install_older_release() {
    local older=/run/cluster/inputs/$STORY library
    "$CHECKOUT/scripts/release/image-files" "$older/metastore" image
    strip image/usr/local/bin/metastore
    for library in $(ldd "$older/metastore" | grep -o '/[^ ]*' || true); do
        install -D "$library" "image$library"
    done
    # Without this cache, the loader searches only the default directories.
    install -D /etc/ld.so.cache image/etc/ld.so.cache
    "$CHECKOUT/dev/kubelet/cluster/import-image" "metastore:$STORY" image '{"Env": ["PATH=/usr/local/bin"]}'
    CHART=$older/deploy/helm install_and_write 3 --set "image=metastore:$STORY"
}
