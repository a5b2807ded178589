#!/bin/sh
# usage: boot.sh PREFIX DRIVE USER
#
# Starts a Windows system in the empty directory PREFIX, with the directory DRIVE as C:, and logs USER in.
# The program PREFIX/wine then runs Windows programs in it. The caller must end the system's processes.
set -eu
prefix=$1 drive=$2 user=$3
here=$(cd "$(dirname "$0")" && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/zorilla-testbed
overrides='bcryptprimitives=n;mscoree,mshtml,winemenubuilder.exe='

# once DIR FUNCTION calls FUNCTION in the new directory DIR, unless that has succeeded before.
once() (
	mkdir -p "$cache"
	exec 9>"$1.lock"
	flock 9
	[ ! -e "$1.done" ] || exit 0
	rm -rf "$1"
	mkdir "$1"
	cd "$1"
	"$2" </dev/null >&2 9>&-
	touch "$1.done"
)

# Wine needs half a minute and 700 MB to install Windows. All systems share one installation.
install_windows() {
	env -i PATH="$PATH" HOME="$PWD" TMPDIR="$PWD" USER=template WINEPREFIX="$PWD" WINEDEBUG=-all WINEDLLOVERRIDES="$overrides" \
		setpriv --pdeathsig KILL unshare --net --pid --fork --mount-proc --kill-child \
		sh -ec 'wine wineboot --init; wine winecfg -v win10; wineserver --wait'
	rm -f drive_c/windows/system32/bcryptprimitives.dll
}

build_library() {
	x86_64-w64-mingw32-gcc -shared -O -o bcryptprimitives.dll "$here/winrules.c" -lws2_32 -lntdll
	cp -al "$template/drive_c/windows" .
	ln bcryptprimitives.dll windows/system32
}

template=$cache/$(wine --version 2>/dev/null | cut -d ' ' -f 1)
system=$template-$(sha256sum <"$here/winrules.c" | cut -c 1-8)
once "$template" install_windows
once "$system" build_library

mkdir -p "$prefix/dosdevices" "$drive/ProgramData"
(cd "$drive" && mkdir -p "users/$user" && cd "users/$user" && mkdir -p .tmp AppData/Local AppData/Roaming)
ln -sfn "$system/windows" "$drive/windows"
ln -s "$drive" "$prefix/drive_c"
ln -s "$drive" "$prefix/dosdevices/c:"
ln -s / "$prefix/dosdevices/z:"
echo disable >"$prefix/.update-timestamp"

# Debian's Wine finds its server in TMPDIR. The registry gives Windows programs another value.
for file in system.reg user.reg userdef.reg; do
	sed -e 's/\(template..\)Temp"/\1.tmp"/' -e "s/\(users..\)template/\1$user/" -e 's/^"TMP"\(=.*\)/&\n"TMPDIR"\1/' \
		"$template/$file" >"$prefix/$file"
done

# Root without capabilities cannot write to read-only files.
cat >"$prefix/run" <<END
#!/bin/sh
unset XDG_CONFIG_HOME XDG_CACHE_HOME DISPLAY
export WINEPREFIX='$prefix' TMPDIR='$prefix' USER='$user' LC_ALL=C.UTF-8 WINEDEBUG=-all WINEDLLOVERRIDES='$overrides'
exec setpriv --bounding-set=-all "\$@"
END
printf '#!/bin/sh\nexec "%s/run" /usr/bin/wine "$@"\n' "$prefix" >"$prefix/wine"
chmod +x "$prefix/run" "$prefix/wine"

# The services must not keep the caller's pipes open.
cd "$prefix"
{ ./run wineserver --persistent && ./wine cmd /c exit; } </dev/null >log 2>&1 || { cat log >&2 && exit 1; }
