# Build a root file system for the Debian release $2 in the directory $1, unless it exists. It has the
# packages of Debian's EC2 image that take part in a boot. Its directory $3 is an apt repository with
# nftables, which that image lacks.
#
# If the test process is killed, the script finishes the build and holds the lock until then.
set -e
root=$1 release=$2
export repository=$3
packages=systemd-sysv,systemd-resolved,libpam-systemd,libnss-resolve,libnss-myhostname,dbus,udev,netplan.io,iproute2
packages=$packages,cloud-init,openssh-server,sudo,curl,ca-certificates,procps,login,tzdata,netbase

mkdir -p "${root%/*}"
exec 9>"$root.lock"
flock 9
[ ! -d "$root" ] || exit 0
new=$root.new
rm -rf "$new"
trap 'rm -rf "$new"' EXIT
trap 'exit 1' TERM INT HUP
mkdir "$new"

# Download from this machine's mirror, with its proxy settings.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
: "${mirror:?apt knows no Debian mirror; run apt-get update}"
apt-config dump | sed -En '/^Acquire::(https?::|Check-)/p' >"$new/apt.conf"

download='export APT_CONFIG=$MMDEBSTRAP_APT_CONFIG && apt-get clean && apt-get install -y --download-only nftables &&
	mkdir "$1$repository" && cd "$1$repository" && mv "$1"/var/cache/apt/archives/*.deb . && dpkg-scanpackages . >Packages'

# The namespaces ensure that no mount and no process outlives the build.
unshare --mount --pid --fork --mount-proc mmdebstrap --mode=root --variant=apt --include=$packages \
	--aptopt="$new/apt.conf" --dpkgopt=force-unsafe-io --customize-hook="$download" \
	"$release" "$new/root" "deb $mirror $release main" </dev/null >"$new/log" 2>&1 || { tail -n 30 "$new/log"; exit 1; }

# Remove this machine's settings, and the files that an instance generates at its first boot.
(cd "$new/root/etc" && rm -f apt/apt.conf.d/99mmdebstrap apt/sources.list hostname ssh/ssh_host_*)
ln -sf ../run/systemd/resolve/stub-resolv.conf "$new/root/etc/resolv.conf"
sync -f "$new"
mv "$new/root" "$root"
