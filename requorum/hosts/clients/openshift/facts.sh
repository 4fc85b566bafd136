# shellcheck shell=bash
# Print the facts of an OpenShift master that do not change during a recovery, which facts.py parses.
# It needs moved_out.sh.

: "${master_config=}" "${master_kubeconfig=}" "${pod_restart_script=}"

# The arguments are the components.
print_master_facts() {
    local has_static_pods='' program
    print_master_units "$@"
    # The restart script is needed only for static pods, because systemctl restarts a unit.
    for program in ${has_static_pods:+"$pod_restart_script"} oc curl ss; do
        # The installer uses /usr/local/bin, which sudo may leave out of PATH.
        if ! command -v "$program" > /dev/null && [ ! -x "/usr/local/bin/$program" ]; then
            echo "missing $program"
        fi
    done
    [ -r "$master_kubeconfig" ] || echo "missing $master_kubeconfig"
    echo "clock $(date +%s)"
    sed -n "s,^[ -]*client-certificate-data: *\([^ ]*\),user \1 $master_kubeconfig,p" \
        "$master_kubeconfig" 2> /dev/null | strip_yaml_quotes
    print_etcd_client_files
    print_serving_certificate
    echo "addresses $(hostname -I 2> /dev/null)"
}

# Up to 3.9, the components are systemd units. One whose unit is masked or missing is a static pod.
# Set `has_static_pods` if there is such a component.
print_master_units() {
    local product component index units=() states move_back
    for product in atomic-openshift origin; do
        for component; do
            units+=("$product-master-$component.service")
        done
    done
    # shellcheck disable=SC2207  # There is one word for each unit, in the same order.
    states=($(systemctl show -p LoadState "${units[@]}" 2> /dev/null))
    for component; do
        for index in "${!units[@]}"; do
            if [[ ${units[index]} == *-"$component.service" && ${states[index]} == LoadState=loaded ]]; then
                echo "unit ${units[index]}"
                continue 2
            fi
        done
        has_static_pods=yes
        if move_back=$(moved_out "$component"); then
            echo "moved $move_back"
        fi
    done
}

# A missing file would otherwise only show at the API server's restart, after the forced start.
print_etcd_client_files() {
    local field file
    # A YAML anchor, which begins with &, may stand before a value.
    awk '
        /^etcdClientInfo:/ {in_section = 1; next}
        /^[^ #]/ {in_section = 0}
        in_section && $1 ~ /^(ca|certFile|keyFile):$/ {print $1, ($2 ~ /^&/ ? $3 : $2)}
    ' "$master_config" | strip_yaml_quotes | while read -r field file; do
        [ -n "$file" ] || continue
        [[ $file == /* ]] || file=${master_config%/*}/$file
        if [ ! -s "$file" ]; then
            echo "missing $file"
        elif [ "$field" = certFile: ]; then
            print_master_certificate client "$file"
        fi
    done
}

# oc on this host must address the API server by a name in this certificate.
print_serving_certificate() {
    local file
    # Take the least indented certFile, because namedCertificates has its own.
    file=$(awk '
        /^servingInfo:/ {in_section = 1; next}
        /^[^ #]/ {in_section = 0}
        in_section && $1 == "certFile:" {
            indent = match($0, /[^ ]/)
            if (!least || indent < least) {
                least = indent
                file = $2 ~ /^&/ ? $3 : $2
            }
        }
        END {print file}' "$master_config" | strip_yaml_quotes)
    [ -n "$file" ] || return 0
    [[ $file == /* ]] || file=${master_config%/*}/$file
    if [ -s "$file" ]; then
        print_master_certificate serving "$file"
    else
        echo "missing $file"
    fi
}

# The control node checks the certificate, because openssl is slow to start.
print_master_certificate() {
    local purpose=$1 file=$2
    echo "$purpose $(base64 -w0 < "$file") $file"
}

# It also removes the carriage returns of a file that was edited on Windows.
strip_yaml_quotes() {
    tr -d '\042\047\r'
}
