# Build a minimal system of the Debian release $1 in ./root, with the comma-separated packages $2.
# Download from this machine's mirror, with its proxy settings.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
: "${mirror:?apt knows no Debian mirror; run apt-get update}"
apt-config dump | sed -En '/^Acquire::(https?::|Check-)/p' >apt.conf

# The namespaces ensure that no mount and no process outlives the build.
unshare --mount --pid --fork --mount-proc mmdebstrap --mode=root --variant=apt --include="$2" --skip=cleanup/apt/lists \
	--aptopt="$PWD/apt.conf" --dpkgopt=force-unsafe-io "$1" "$PWD/root" "deb $mirror $1 main"
