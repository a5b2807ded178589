# Build a root file system for the Debian release $1 in ./root. It has the packages of Debian's EC2 image
# that take part in a boot. Its directory $2 is an apt repository with nftables, which that image lacks.
release=$1
export repository=$2
packages=systemd-sysv,systemd-resolved,libpam-systemd,libnss-resolve,libnss-myhostname,dbus,udev,netplan.io,iproute2
packages=$packages,cloud-init,openssh-server,sudo,curl,ca-certificates,procps,login,tzdata,netbase

# Download from this machine's mirror, with its proxy settings.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
: "${mirror:?apt knows no Debian mirror; run apt-get update}"
apt-config dump | sed -En '/^Acquire::(https?::|Check-)/p' >"$PWD/apt.conf"

download='export APT_CONFIG=$MMDEBSTRAP_APT_CONFIG && apt-get clean && apt-get install -y --download-only nftables &&
	mkdir "$1$repository" && cd "$1$repository" && mv "$1"/var/cache/apt/archives/*.deb . && dpkg-scanpackages . >Packages'

# The namespaces ensure that no mount and no process outlives the build.
unshare --mount --pid --fork --mount-proc mmdebstrap --mode=root --variant=apt --include=$packages \
	--aptopt="$PWD/apt.conf" --dpkgopt=force-unsafe-io --customize-hook="$download" \
	"$release" "$PWD/root" "deb $mirror $release main"

# Remove this machine's settings, and the files that an instance generates at its first boot.
(cd "$PWD/root/etc" && rm -f apt/apt.conf.d/99mmdebstrap apt/sources.list hostname ssh/ssh_host_*)
ln -sf ../run/systemd/resolve/stub-resolv.conf "$PWD/root/etc/resolv.conf"
