# Prints the properties of a host other than its scratch space. It creates no files.
date +"clock %s.%N"
awk '/^MemTotal:/ {print "memory", $2}' /proc/meminfo 2>/dev/null
# Check for a default route. No packet is sent, so a firewall may still block traffic.
if [ -r /proc/net/route ]; then
	if awk '$2 == "00000000" && $8 == "00000000" {f = 1} END {exit !f}' /proc/net/route ||
		awk '$1 ~ /^0+$/ && $2 == "00" && $10 != "lo" {f = 1} END {exit !f}' /proc/net/ipv6_route 2>/dev/null; then
		echo "outbound route"
	else
		echo "outbound none"
	fi
fi
# Print the CPU load in thousandths of a core, and the GPUs that have running processes.
# Processes with a positive nice value do not count.
used() { awk '/^cpu / {print $2 + $4 + $7 + $8}' /proc/stat 2>/dev/null; }
began=$(used) && [ -n "$began" ] && sleep 1 && echo "busy $((($(used) - began) * 10))"
if command -v nvidia-smi >/dev/null; then
	apps=$(nvidia-smi --query-compute-apps=gpu_uuid --format=csv,noheader 2>/dev/null | sort -u)
	nvidia-smi --query-gpu=index,uuid --format=csv,noheader 2>/dev/null | while IFS=', ' read -r index uuid; do
		case "$apps" in *"$uuid"*) echo "gpu $index used";; *) echo "gpu $index free";; esac
	done
fi
exit 0
