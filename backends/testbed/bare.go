package testbed

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
)

// hideLanguages is a script that removes the machine's languages and package managers from a host. The
// machine's home directories, and thus its caches, are not visible on any host.
const hideLanguages = `cd /usr/bin
rm -f python* pypy* pip* uv uvx poetry java* jar jlink node* npm npx R Rscript julia conda mamba micromamba pixi
for dir in /opt /usr/local /usr/lib/jvm /usr/lib/R /usr/lib/python3* /usr/lib/node_modules; do
	[ ! -d "$dir" ] || mount -t tmpfs -o ro,size=4k none "$dir"
done`

// HideLanguages makes a running host like one of [BareHosts], except that /usr/local remains writable.
func (h *Host) HideLanguages(ctx context.Context) error {
	_, err := h.Exec(ctx, "sh", "-ec", hideLanguages+"\nmount -o remount,rw,size=64m,mode=755 /usr/local\nchmod 755 /usr/local\nmkdir /usr/local/bin /usr/local/sbin")
	return err
}

// EnlargeScratch is a script for [Oddity.Setup] that makes room in /tmp for an image, or for R or Julia.
const EnlargeScratch = "mount -o remount,size=6g /tmp\n"

// BareHosts starts hosts with the given names that have no Java, R, Python, Julia, Node.js or conda tool. Like
// all hosts, they cannot reach the internet. BareHosts stops the hosts when the test ends, and skips or fails
// the test as [Require] does.
func BareHosts(t testing.TB, names ...string) *Odd {
	t.Helper()
	var hosts []Oddity
	for _, name := range names {
		hosts = append(hosts, Oddity{Name: name, Setup: EnlargeScratch + hideLanguages})
	}
	return startForTest(t, func(ctx context.Context) (*Odd, error) { return startOdd(ctx, hosts) })
}

// ForwardSSH forwards a port of the machine's loopback address to the sshd of h until the test ends, and
// returns the port. A program can then log in to the host and also reach package registries, which it cannot
// do under [Net.Command].
func (n *Net) ForwardSSH(t testing.TB, h *Host) int {
	t.Helper()
	ctx := t.Context()
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { n.forward(ctx, client, net.JoinHostPort(h.Addr, strconv.Itoa(sshdPort))) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return listener.Addr().(*net.TCPAddr).Port
}

// forward copies data between client and a new connection to addr, until either side closes or ctx ends.
func (n *Net) forward(ctx context.Context, client net.Conn, addr string) {
	defer client.Close()
	server, err := n.Dial(ctx, "tcp", addr)
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var copying sync.WaitGroup
	for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
		copying.Go(func() {
			io.Copy(ends[0], ends[1]) //nolint:errcheck // any error ends the connection
			cancel()
		})
	}
	<-ctx.Done()
	client.Close()
	server.Close()
	copying.Wait()
}
