# usage: sh install.sh PREFIX TEMP ARCHIVE...
#
# Installs conda packages in the environment PREFIX with ./micromamba, without a network. TEMP is a directory
# on the file system of PREFIX that the caller removes. Packages are extracted there and then hard-linked, which
# is faster than copying and preserves the file times that Python's bytecode depends on.
set -e
prefix=$1
temp=$2
shift 2

# Programs in conda packages have room for a path of 255 bytes.
if [ ${#prefix} -gt 255 ]; then
	echo "the path of the environment has ${#prefix} bytes, but conda packages allow 255; choose a shorter one with --set scratch=DIR" >&2
	exit 1
fi

# micromamba runs each post-link script with the first bash on the PATH, and ignores its exit status. This
# wrapper records a failure, and uses sh on a host without bash.
mkdir -p "$temp/bin"
cat >"$temp/bin/bash" <<'END'
#!/bin/sh
PATH=${PATH#*"$HOME/bin:"}
PATH=$PREFIX/bin:$PATH
"$(command -v bash || echo sh)" "$@" >"$HOME/output" 2>&1 && exit
echo "the post-link script of $PKG_NAME failed with status $?: $(tail -n 3 "$HOME/output")" >>"$HOME/failed"
END
chmod +x "$temp/bin/bash"

printf '%s\n' @EXPLICIT "$@" >"$temp/explicit.txt"
command=create
if [ -d "$prefix/conda-meta" ]; then
	command=install
fi

# The empty environment hides the host's own conda settings, and HOME keeps micromamba's files in TEMP.
env -i PATH="$temp/bin:$PATH" HOME="$temp" TMPDIR="$temp" MAMBA_ROOT_PREFIX="$temp/root" \
	./micromamba $command --quiet --yes --offline --no-rc --no-pyc --prefix "$prefix" --file "$temp/explicit.txt"

if [ -f "$temp/failed" ]; then
	cat "$temp/failed" >&2
	exit 1
fi

# Workers cannot write bytecode, because the environment is read-only. Many packages contain theirs, and this
# compiles the rest. micromamba's own compilation fails silently if Python cannot start a process pool. Some
# packages contain files that do not compile, so errors are ignored. pip and the tests of packages are skipped,
# because they would take a third of the installation's time.
rarely_imported='/site-packages/(pip|.*/tests)/'
if [ -x "$prefix/bin/python" ]; then
	modules=$("$prefix/bin/python" -I -c 'import sysconfig; print(sysconfig.get_path("purelib"))') || exit 0
	for processes in 4 1; do
		"$prefix/bin/python" -I -m compileall -qq -j $processes -x "$rarely_imported" "$modules" >/dev/null 2>&1 && break
	done
fi
exit 0
