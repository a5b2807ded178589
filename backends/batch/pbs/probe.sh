case $(qstat -help 2>&1 </dev/null | head -n 1) in
*GE*[0-9].[0-9]*)
	echo '== other'
	qstat -help 2>&1 | head -n 1
	exit
	;;
esac
echo '== version'
qstat --version 2>&1 | head -n 1
echo '== server'
qstat -B -f || exit
echo '== queues'
qstat -Q -f || exit
echo '== nodes'
# The section "sizes" has the cores, MiB and GPUs of each kind of host. One job can use all vnodes of its host.
pbsnodes -a 2>/dev/null | awk '
function list(line) { if (++lines <= 20000) print line }
function add(what, n) { hosts[host] = 1; sum[host, what] += n }
/^[^ \t]/ { host = $1; list($0); next }
$1 == "state" || $1 == "resources_available.ncpus" || $1 == "resources_assigned.ncpus" { list($1 " " $3) }
$1 == "resources_available.host" { host = $3 }
$1 == "resources_available.ncpus" { add("cores", $3) }
$1 == "resources_available.ngpus" { add("gpus", $3) }
$1 == "resources_available.mem" { add("mib", $3 * 1024 ^ (index("kmgtp", tolower(substr($3, length($3) - 1, 1))) - 2)) }
END {
	print "== sizes"
	for (host in hosts) {
		size = sprintf("%d %d %d", sum[host, "cores"], sum[host, "mib"], sum[host, "gpus"])
		if (!seen[size]++) print size
	}
}'
echo '== user'
id -un
echo '== groups'
id -Gn
echo '== end'
