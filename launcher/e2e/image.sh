# Writes image.tar in the format of "docker save". The image has this machine's release of Debian, with
# Python and Open MPI.

# Download from this machine's mirror, with its proxy settings.
. /etc/os-release
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
apt-config dump | sed -En '/^Acquire::(https?::|Check-)/p' >apt.conf
unshare --mount --pid --fork --mount-proc mmdebstrap --quiet --mode=root --variant=essential \
	--include=python3,python3-cloudpickle,openmpi-bin --aptopt="$PWD/apt.conf" --dpkgopt=force-unsafe-io \
	"$VERSION_CODENAME" layer.tar "deb $mirror $VERSION_CODENAME main" </dev/null

digest=$(sha256sum <layer.tar)
printf '{"architecture":"%s","os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
	"$(dpkg --print-architecture)" "${digest%% *}" >config.json
echo '[{"Config":"config.json","Layers":["layer.tar"]}]' >manifest.json
tar -cf image.tar manifest.json config.json layer.tar
rm layer.tar
