# shellcheck shell=bash
# Print the leader leases of control plane components, for `parse_leases` in api.py. It needs api.sh.

: "${active_manifests=}" "${lease_namespaces=}" "${default_namespace=}"

# Print "COMPONENT HOLDER RENEWAL" for each of these components that elects a leader.
print_leases() {
    local component namespace name lease
    for component; do
        [ "$(print_component_flag "$component" leader-elect)" != false ] || continue
        namespace=$(print_component_flag "$component" leader-elect-resource-namespace)
        namespace=${namespace:-$default_namespace}
        name=$(print_component_flag "$component" leader-elect-resource-name)
        lease=$(api GET "$lease_namespaces/$namespace/leases/${name:-$component}") || lease=
        echo "$component" "$(print_lease_field "$lease" holderIdentity)" \
            "$(print_lease_field "$lease" renewTime)"
    done
}

# Print the value of a flag in a manifest. If it is given twice, the last one counts.
print_component_flag() {
    local component=$1 flag=$2
    sed -nE "s/^[^#]*--$flag=([^ \"']*).*/\1/p" "$active_manifests/$component.yaml" | tail -n 1
}

print_lease_field() {
    local lease=$1 field=$2
    if [[ $lease =~ \"$field\":\"([^\"]+) ]]; then
        echo "${BASH_REMATCH[1]}"
    else
        echo -
    fi
}
