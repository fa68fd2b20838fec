# A user's shell, which reads its commands from standard input.
export PATH=/opt/venv/bin:$PATH LANG=C.UTF-8
cd

# Repeat a command until it succeeds, for at most three minutes, and print its last output.
retry() {
    local deadline=$((SECONDS + 180)) output
    until output=$("$@" 2>&1); do
        [ $SECONDS -lt $deadline ] || { echo "$output"; return 1; }
        sleep 2
    done
    echo "$output"
}

# Print whatever is left of any cluster, and fail if there is something.
nothing_left() {
    ! {
        find /sys/fs/cgroup -type d -name '*balsa*'
        systemctl list-units --all --no-legend 'balsa*'
        if systemctl is-active --quiet user@1000; then
            runuser -u ada -- env XDG_RUNTIME_DIR=/run/user/1000 systemctl --user list-units --all --no-legend 'balsa*'
        fi
        pgrep --list-full --full 'balsa|/opt/venv|busybox'
        grep --no-messages balsa /proc/[0-9]*/mountinfo
        lsns --noheadings --type net | grep -v ' /sbin/init\|/systemd'
    } | grep .
}

export -f retry nothing_left
echo READY
exec bash
