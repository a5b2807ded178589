#!/bin/sh
# Describes the node on which this worker runs. The working directory is in the scratch space. It creates no files.
# check_network.sh and check_runtimes.sh follow.
echo "host $(uname -n)"
echo "platform $(uname -s | tr 'A-Z' 'a-z')/$(uname -m)"
echo "cores $(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN 2>/dev/null || echo 0)"
awk '/^MemTotal:/ {print "memory", $2}' /proc/meminfo 2>/dev/null
echo "free $(df -Pk . 2>/dev/null | awk 'NR==2 {print $4}')"
echo "scratch $(pwd)"
# The launcher stops this worker when it also knows how the pilot is connected.
trap 'echo end; exec sleep 600' 0
set -- ""

