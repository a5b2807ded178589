# Imports a substitute for the default image, because the node reaches no registry. The image has the
# node's essential Debian packages and its libraries. The directory /opt/image/bin is only in its PATH.
mkdir /var/lib/node/image
cd /var/lib/node/image
mkdir -p extra/opt/image/bin
mkdir -m 1777 extra/tmp
ln -s /bin/echo extra/opt/image/bin/greet
dpkg-query -Wf '${Essential} ${Package}\n' | sed -n 's/^yes //p' | xargs dpkg -L mawk | grep -E '^(/usr)?/bin/' | sed -E 's,^(/usr)?/,usr/,' >programs
tar -cf layer.tar -C / bin lib lib64 etc/{passwd,group,profile,alternatives} usr/bin/awk usr/lib64 "usr/lib/$(uname -m)-linux-gnu" -T "$PWD/programs" -C "$PWD/extra" opt tmp
jq -n --arg digest "sha256:$(sha256sum <layer.tar | cut -c1-64)" '{architecture: "amd64", os: "linux",
	config: {Env: ["PATH=/opt/image/bin:/usr/bin"], Cmd: ["sleep", "inf"]}, rootfs: {type: "layers", diff_ids: [$digest]}}' >config.json
jq -n '[{Config: "config.json", RepoTags: ["docker.io/library/debian:stable-slim"], Layers: ["layer.tar"]}]' >manifest.json
tar -c manifest.json config.json layer.tar | ctr -n k8s.io images import -
rm layer.tar
