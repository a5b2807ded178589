# A host without an engine is left out, and the other host runs all tasks.
printf '[site.bare]\nurl = "ssh://bare"\nslots = 1\n' >>"$XDG_CONFIG_HOME/zorilla/sites.toml"
zorilla run $FLAGS --array 1-12 sh -c 'sleep 1; hostname' >said 2>log || { cat log; exit 1; }
[ "$(grep -cv bare said)" = 12 ]
grep 'no apptainer, singularity, podman or docker' log
zorilla run $FLAGS --site bare true 2>&1 | grep 'hint: .*bare.setup'
