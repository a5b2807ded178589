# Enables the job managers that are installed, and starts the gatekeeper.
set -e
cd /etc/grid-services
for service in available/*-poll; do
	ln -sf "$service" "$(basename "$service" -poll)"
done
install -d -m 1777 /var/log/globus /var/lib/globus/gram_job_state /var/lib/globus/gram-audit
/etc/init.d/globus-gatekeeper start </dev/null >/var/log/globus/start.log 2>&1 || {
	cat /var/log/globus/start.log >&2
	exit 1
}
