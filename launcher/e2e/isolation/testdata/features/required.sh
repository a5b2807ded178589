# A site can require the sandbox, also for workers that use the job's network.
[ -n "$LEVEL" ] || skip 'needs a sandbox'
echo 'sandbox = true' >>"$XDG_CONFIG_HOME/zorilla/sites.toml"
zorilla run ${IMAGE:+--image $IMAGE} -n 2 sh -c '! ls /home/alice/.ssh && ! test -e /proc/$PPID/environ -a -r /home/alice'
grep -q "$LEVEL" zorilla-last/report.json
zorilla run ${IMAGE:+--image $IMAGE} -n 2 --network job sh -c '! ls /home/alice/.ssh'
