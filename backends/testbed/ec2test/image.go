package ec2test

import (
	_ "embed"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// Repository is a directory in every [Image] that contains the Debian packages of nftables and its
// dependencies. They are not installed. An instance's apt gets them over HTTP, from its only source.
const Repository = "/var/local/packages"

const (
	metadataAddr = "169.254.169.254"
	instanceMAC  = "02:00:00:00:ec:02"
)

//go:embed image.sh
var imageScript string

// instanceScript makes a host look like an EC2 instance, and adapts the image to a host without hardware:
//   - cloud-init recognizes EC2 by the hypervisor's UUID;
//   - netplan selects the interface by its permanent MAC address, which a veth device lacks;
//   - udev does not run, so its commands would fail;
//   - cloud-init's modules for disks have nothing to act on, and its locale module is slow.
const instanceScript = `mkdir /sys/hypervisor
echo ec2e1916-9099-7caf-fd21-012345abcdef >/sys/hypervisor/uuid
ip link set eth0 address ` + instanceMAC + `
echo 'deb [trusted=yes] http://` + metadataAddr + `/packages ./' >/etc/apt/sources.list
mkdir /etc/systemd/network/10-netplan-eth0.network.d
printf '[Match]\nPermanentMACAddress=\n' >/etc/systemd/network/10-netplan-eth0.network.d/veth.conf
systemctl -q enable systemd-networkd
ln -sf true /usr/bin/udevadm
printf 'datasource_list: [ Ec2 ]\napt: {preserve_sources_list: true}\n' >/etc/cloud/cloud.cfg.d/99_test.cfg
sed -i -E '/- (growpart|resizefs|disk.setup|mounts|grub.dpkg|locale)$/d' /etc/cloud/cloud.cfg
`

// An Image is a root file system that resembles Debian's EC2 image, with systemd, cloud-init and sshd.
type Image struct{ root string }

// Debian returns the image for a Debian release, such as "trixie". If it is not in the user's cache
// directory and ZORILLA_TESTBED=install is set, Debian builds it, which takes a minute or two. It skips or
// fails the test as [testbed.Require] does.
func Debian(t testing.TB, release string) Image {
	t.Helper()
	testbed.Require(t, testbed.DHCPPackage, "mmdebstrap", "dpkg-dev")
	return Image{filepath.Join(testbed.Cached(t, "ec2-"+release, imageScript, release, Repository), "root")}
}

// Root returns the directory with the image's files. The caller must not change them.
func (i Image) Root() string { return i.root }

// Boot starts an instance of the image, whose cloud-init gets userData from a metadata service on the grid's
// Plain host. The shell script setup can change the instance before it boots. See
// [testbed.Grid.BootSystemd] for the rest.
func (im Image) Boot(t testing.TB, grid *testbed.Grid, setup string, userData []byte) *testbed.SystemdHost {
	t.Helper()
	var l net.Listener
	_, err := grid.Plain.Exec(t.Context(), "ip", "address", "add", metadataAddr, "dev", "lo")
	if err == nil {
		err = grid.Plain.InNetwork(func() (err error) {
			l, err = net.Listen("tcp", metadataAddr+":80")
			return err
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	packages := http.StripPrefix("/packages", http.FileServer(http.Dir(im.root+Repository)))
	metadata := metadataService(userData)
	// A ServeMux would redirect apt's paths, which contain "/./".
	route := func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/packages/") {
			packages.ServeHTTP(w, r)
		} else {
			metadata.ServeHTTP(w, r)
		}
	}
	server := &http.Server{Handler: http.HandlerFunc(route), ReadHeaderTimeout: time.Minute}
	go server.Serve(l) //nolint:errcheck // it returns when the server is closed
	t.Cleanup(func() { server.Close() })
	return grid.BootSystemd(t, im.root, instanceScript+setup)
}

// metadataService returns the part of EC2's instance metadata service that cloud-init needs. It requires
// a session token (IMDSv2), and has the same data in all API versions.
func metadataService(userData []byte) http.Handler {
	const token, nic = "session-token", "meta-data/network/interfaces/macs/" + instanceMAC
	files := fstest.MapFS{"user-data": {Data: userData}}
	for name, text := range map[string]string{
		"dynamic/instance-identity/document":    `{"instanceId": "i-1", "region": "` + Region + `"}`,
		"meta-data/instance-id":                 "i-1",
		"meta-data/local-hostname":              "instance." + Region + ".compute.internal",
		"meta-data/placement/availability-zone": Region + "a",
		nic + "/device-number":                  "0",
		nic + "/vpc-id":                         "vpc-1", // without it, cloud-init assumes EC2-Classic and configures the network twice
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /latest/api/token", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, token) })
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-aws-ec2-metadata-token") != token {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_, name, _ := strings.Cut(path.Clean(r.URL.Path)[1:], "/")
		if file, ok := files[name]; ok {
			_, _ = w.Write(file.Data)
			return
		}
		entries, err := fs.ReadDir(files, name)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		for _, e := range entries {
			if e.IsDir() {
				fmt.Fprintln(w, e.Name()+"/")
			} else {
				fmt.Fprintln(w, e.Name())
			}
		}
	})
	return mux
}
