#!/usr/bin/env bash
# Applies a new version or new settings in an order that rejects no pushes: deploy/kubernetes/upgrade.sh OVERLAY
# A plain "kubectl apply" would replace web first, whose requests older ingesters and workers may not understand.
# It stops at the first step that fails, and can be run again.
set -euo pipefail

overlay=${1:?usage: upgrade.sh OVERLAY, the folder with your kustomization.yaml}
namespace=${NAMESPACE:-phlareweb}
# Timeout per step. An ingester may have to replay its WAL, and to compile kernels on a new processor model.
patience=${PATIENCE_SECONDS:-900}

kube() { kubectl --namespace "$namespace" "$@"; }
apply() { kube apply --kustomize "$overlay" --selector "$1"; }
field() { kube get "$1" --output "jsonpath={$2}"; }
fail() { echo "upgrade.sh: $1" >&2; exit 1; }

# await WHAT COMMAND...: repeats a command until it succeeds.
await() {
    local what=$1 until=$((SECONDS + patience))
    shift
    until "$@"; do
        ((SECONDS < until)) || fail "waited $patience s until $what; nothing after it was changed"
        sleep 2
    done
}

is_migrated() {
    local conditions
    conditions=$(field job/migrate '.status.conditions[?(@.status=="True")].type')
    [[ $conditions != *Failed* ]] || fail "the migration failed: kubectl --namespace $namespace logs job/migrate"
    [[ $conditions == *Complete* ]]
}

is_observed() { [ "$(field "$1" .status.observedGeneration)" = "$(field "$1" .metadata.generation)" ]; }

# Whether all ingesters of a StatefulSet are ready and their push queues are empty.
has_caught_up() {
    local name=${1#*/} replicas number ready queues
    replicas=$(field "$1" .spec.replicas) || return
    for ((number = 0; number < replicas; number++)); do
        ready=$(field "pod/$name-$number" '.status.conditions[?(@.type=="Ready")].status' 2>/dev/null) || return
        [ "$ready" = True ] || return
        queues=$(kube exec "$name-$number" -- python manage.py queues) || return
        grep -Eq "^$name-$number +0 " <<<"$queues" || return
    done
}

# A change of settings alone does not restart a Deployment.
roll() {
    local before
    before=$(field "deployment/$1" .spec.template)
    apply "app=$1"
    [ "$(field "deployment/$1" .spec.template)" != "$before" ] || kube rollout restart "deployment/$1"
    kube rollout status "deployment/$1" --timeout "${patience}s"
}

sets=$(kube get statefulset --selector app=ingester --output name)
[ -n "$sets" ] || fail "no ingesters in the namespace $namespace; install with: kubectl apply -k $overlay"

has_redis=$(kube get deployment redis --ignore-not-found --output name)
if [ -n "$has_redis" ] && [ -z "$(field secret/secrets .data.REDIS_PASSWORD)" ]; then
    fail "the Secret lacks REDIS_PASSWORD; add it, and put it into PHLARE_REDIS_URL, as in secret.yaml"
fi

echo "== settings and services"
# The overlay may have the template's placeholders where the cluster has real values.
echo "Secrets are left alone. To change them, first run: kubectl apply -k $overlay --selector app=secrets"
apply 'app notin (migrate, ingester, worker, beat, web, redis, secrets)'

echo "== database"
kube delete job migrate --ignore-not-found
apply app=migrate
await "the database is migrated" is_migrated

echo "== ingesters"
apply app=ingester
for set in $sets; do
    await "Kubernetes has seen the change of $set" is_observed "$set"
done
# A zone that is down is upgraded first: it may need this change to start, and no other zone can be stopped meanwhile.
# These are strings, not arrays: before Bash 4.4, as on macOS, an empty array counts as an unset variable.
down="" up=""
for set in $sets; do
    if [ "$(field "$set" .status.readyReplicas)" = "$(field "$set" .spec.replicas)" ]; then up+=" $set"; else down+=" $set"; fi
done
for set in $down $up; do
    for other in $sets; do
        [ "$other" = "$set" ] || await "$other has caught up" has_caught_up "$other"
    done
    zone=$(field "$set" .metadata.labels.zone)
    kube delete pod --selector "app=ingester,zone=$zone"
    await "$set has caught up" has_caught_up "$set"
done

for role in worker beat web; do
    echo "== $role"
    roll "$role"
done

echo "== storage formats"
kube exec deployment/worker -- python manage.py migrate --finish-upgrade

# Last, so that all its clients have the password before it asks for one. It restarts only if it has changed.
if [ -n "$has_redis" ]; then
    echo "== redis"
    apply app=redis
    kube rollout status deployment/redis --timeout "${patience}s"
fi
