# Configure an ARC CE with the host name $1, for the user with the common name $2 and the token issuer $3.
rm -f /etc/arc.conf.d/*
cat >/etc/arc.conf <<END
[common]
hostname = $1
[authtokens]
[authgroup:people]
subject = /O=Testbed/CN=$2
authtokens = * $3 * * *
[mapping]
map_to_user = people alice:$(id -gn alice)
[lrms]
lrms = fork
[arex]
wakeupperiod = 5
[arex/ws]
[arex/ws/jobs]
allowaccess = people
[infosys]
[infosys/glue2]
[infosys/cluster]
[queue:fork]
END

# The CE verifies a token issuer with the system's authorities.
mkdir -p /etc/ssl/certs
cp /etc/grid-security/certificates/*.0 /etc/ssl/certs/

# The check of the configuration takes longer than the rest of the start.
sed -i 's/^validate() {/& return 0/' /usr/share/arc/arc-arex*-start

# The API's daemon would spend minutes on parameters for Diffie-Hellman, which it does not need.
sed -i 's/openssl dhparam -out/true/' /usr/share/arc/arc-arex-ws-start

# ARC's fork manager kills only the first process of a job. Make it signal all of them, as a scheduler does.
sed -i 's,kill -\(TERM\|KILL\) $joboption_jobid,& $(grep -lsz "^GRID_GLOBAL_JOBID=.*$joboption_gridid" /proc/[0-9]*/environ | cut -d/ -f3),' \
	/usr/share/arc/cancel-fork-job

# It also leaves its own wrapper script behind when it kills a job. Keep those out of the check for leftovers.
install -d -m 1777 /var/spool/arc-scripts
sed -i '/mktemp.*_job_script/s,mktemp [^ ]*/\([^/]*_job_script\),mktemp /var/spool/arc-scripts/\1,' /usr/share/arc/submit_common.sh
