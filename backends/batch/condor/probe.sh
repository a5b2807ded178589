echo '== version'
condor_version || exit
condor_q "$(id -un)" -totals >/dev/null || exit
echo '== flock'
condor_config_val FLOCK_TO 2>/dev/null
echo '== slots'
condor_status -constraint 'DynamicSlot =!= true' -af Machine TotalCpus TotalMemory TotalGPUs State Cpus 2>/dev/null
:
