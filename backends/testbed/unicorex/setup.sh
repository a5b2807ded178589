# Writes the configuration of a UNICORE/X server and the user's credentials, and prints the names of the
# user's files.
dir=$1 address=$2 jobs=$3 password=$4 passphrase=$5
dn=CN=alice,O=Testbed
cd "$dir"
mkdir -p -m 777 "$jobs" # the server would set this mode at the first job

openssl pkcs12 -export -in host.pem -inkey host.key -certfile user/ca.pem -passout pass:secret -out host.p12
openssl pkcs8 -topk8 -in user/alice.key -passout "pass:$passphrase" -out user/alice.locked
echo "$password" >user/password
echo "alice:$(printf salt%s "$password" | md5sum | cut -c1-32):salt:$dn" >passwords
for type in ed25519 rsa ecdsa; do
	ssh-keygen -q -t $type -N '' -C test -f user/$type
	echo "alice:$(cat user/$type.pub):$dn" >>keys
done
cp user/ed25519 user/ed25519.locked
ssh-keygen -q -p -N "$passphrase" -f user/ed25519.locked >&2

echo "{\"$dn\": {\"role\": \"user\", \"xlogin\": [\"alice\"]}}" >accounts.json
cat >idb.json <<END
{"Partitions": {"batch": {"IsDefaultPartition": "true", "Resources":
	{"Runtime": "1-86400:3600", "Nodes": "1-4:1", "CPUsPerNode": "1-2:1", "TotalCPUs": "1-8"}}}}
END
cat >main.config <<END
container.sitename=TEST
container.host=$address
container.port=8443
container.externalurl=https://$address:8443
container.externalregistry.use=false
container.httpServer.requireClientAuthn=false
container.security.gateway.enable=false
container.security.credential.path=host.p12
container.security.credential.password=secret
container.security.truststore.type=directory
container.security.truststore.directoryLocations.1=$dir/user/ca.pem
container.security.rest.authentication.order=FILE SSHKEY X509
container.security.rest.authentication.FILE.class=eu.unicore.services.rest.security.FilebasedAuthenticator
container.security.rest.authentication.FILE.file=passwords
container.security.rest.authentication.SSHKEY.class=eu.unicore.services.rest.security.SSHKeyAuthenticator
container.security.rest.authentication.SSHKEY.file=keys
container.security.rest.authentication.SSHKEY.useAuthorizedKeys=false
container.security.rest.authentication.X509.class=eu.unicore.services.rest.security.X509Authenticator
container.security.attributes.order=FILE
container.security.attributes.FILE.class=eu.unicore.services.aip.file.FileAttributeSource
container.security.attributes.FILE.file=accounts.json
persistence.directory=data
coreServices.targetsystemfactory.tsiMode=embedded
XNJS.filespace=$jobs
XNJS.idbfile=idb.json
XNJS.localtsi.workerThreads=64
XNJS.localtsi.shell=$dir/run.sh
END
chown -R alice: . "$jobs"
ls user
