# shellcheck shell=bash
# Check that an API server is ready, and that it can write. A failure ends the script with its reason.
# It needs api.sh.

# Print the message of a Status object, or else the whole response.
print_api_reason() {
    local response=$1
    {
        grep -oE '"message":"([^"\\]|\\.)*' <<< "$response" | cut -d '"' -f 4- | grep . ||
            echo "$response"
    } | tr -d '\\"' | head -c 400
}

wait_until_api_is_ready() {
    local seconds=$1 response
    until response=$(api GET /readyz); do
        if [ "$SECONDS" -ge "$seconds" ]; then
            # The response lists every check, and marks those that fail with [-].
            print_api_reason "$(grep -F '[-]' <<< "$response" || echo "$response")" >&2
            exit 1
        fi
        sleep 0.4
    done
}

# Create an object, wait for it in the watch cache, and delete it.
check_api_write() {
    local namespace=$1 value=$$-$RANDOM$RANDOM probe response deadline
    local kind=ConfigMap collection=/api/v1/namespaces/$namespace/configmaps
    probe=requorum-probe-$(uname -n | tr '[:upper:].' '[:lower:]-')
    if ! create_probe_object; then
        [[ $response = *webhook* ]] || fail_api_write "create a $kind"
        # The pods of an admission webhook may be down. No webhook is ever called for this kind.
        kind=ValidatingWebhookConfiguration
        collection=/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
        create_probe_object || fail_api_write "create a $kind"
    fi

    deadline=$((SECONDS + 5))
    # resourceVersion=0 reads from the cache. The value tells this object from an earlier run's.
    until response=$(api GET "$collection/$probe?resourceVersion=0") &&
        [[ $response = *"$value"* ]]; do
        [ "$SECONDS" -lt "$deadline" ] || fail_api_write "find the new $kind in its watch cache"
        sleep 0.1
    done
    response=$(api DELETE "$collection/$probe") || fail_api_write "delete the $kind"
}

create_probe_object() {
    response=$(api POST "$collection" -H 'Content-Type: application/json' \
        -d '{"metadata":{"name":"'"$probe"'","annotations":{"probe":"'"$value"'"}}}')
}

fail_api_write() {
    local action=$1
    echo "cannot $action: $(print_api_reason "$response")" >&2
    # This also removes an object that a killed run has left, so that the next attempt can succeed.
    api DELETE "$collection/$probe" > /dev/null
    exit 1
}
