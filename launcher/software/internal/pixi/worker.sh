#!/bin/sh
# Workers run this script in place of pixi. $ZORILLA_PIXI is the real program. The environments are installed
# already and are shared with other workers, so pixi must not change them.

for word; do
	case $word in
	install | i | reinstall | lock) exit 0 ;;
	run | r | shell | s | shell-hook) break ;;
	-*) ;;
	*) exec "$ZORILLA_PIXI" "$@" ;;
	esac
done

# In a workspace without environments, pixi would run the host's programs without a warning.
dir=$PWD
case " $* " in *" -m"* | *" --manifest-path"*) dir= ;; esac
while [ -n "$dir" ] && [ ! -d "$dir/.pixi/envs" ]; do
	if [ -f "$dir/pixi.toml" ] || grep -Eqs '^\[tool\.pixi\.(workspace|project)' "$dir/pyproject.toml"; then
		echo "zorilla: the environments of the pixi workspace ${dir#"$ZORILLA_SCRATCH"/} were not sent" >&2
		echo "  hint: add --packages FILE, with the manifest of that workspace" >&2
		exit 1
	fi
	dir=${dir%/*}
done
exec "$ZORILLA_PIXI" "$@"
