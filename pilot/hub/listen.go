package hub

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// maxListeners is the largest number of addresses on which a hub listens for its site's pilots.
const maxListeners = 8

// resolveTimeout bounds the lookup of a host name.
const resolveTimeout = 5 * time.Second

// listeners are the TCP ports on which a hub accepts pilots.
type listeners struct {
	ctx     context.Context // the ports close when this context ends
	network system.Network
	serve   func(context.Context, net.Listener, transport.CarrierKind)
	files   []string // paths of the files in which the hub publishes its addresses
	log     *slog.Logger

	publishing sync.Mutex // held while the files are written

	mu     sync.Mutex
	site   []net.Listener // listeners for the pilots of the hub's site
	public net.Listener   // listener for the pilots of all sites; nil unless the hub is public
}

func newListeners(ctx context.Context, cfg Config) *listeners {
	return &listeners{
		ctx:     ctx,
		network: cfg.Agent.System(),
		serve:   cfg.Serve,
		files:   cfg.Boot.Publish,
		log:     cfg.Log,
	}
}

// serveListen opens the port that a launcher asks for.
func (ls *listeners) serveListen(ctx context.Context, _ transport.Peer, request *wire.Listen) *wire.Listening {
	address, err := ls.open(ctx, request)
	if err != nil {
		return &wire.Listening{Error: wire.Text(err.Error())}
	}
	return &wire.Listening{Address: address}
}

func (ls *listeners) open(ctx context.Context, request *wire.Listen) (address string, err error) {
	if request.Public != 0 {
		return ls.listenPublicly(request.Public)
	}
	host := request.Host
	if request.Toward != "" {
		lookup, stop := context.WithTimeout(ctx, resolveTimeout)
		defer stop()
		ip, err := ls.network.AddressToward(lookup, request.Toward)
		if err != nil {
			return "", err
		}
		host = ip.String()
	}
	address, err = ls.listen(host)
	if err != nil {
		return "", err
	}
	ls.publish(ctx)
	return address, nil
}

// listen listens on an IP address of this host, unless the hub does so already. The parameter host may
// include a port. The returned address always includes one.
func (ls *listeners) listen(host string) (string, error) {
	want, err := netip.ParseAddrPort(host)
	if err != nil {
		ip, err := netip.ParseAddr(host)
		if err != nil {
			return "", err
		}
		want = netip.AddrPortFrom(ip, 0)
	}

	ip := want.Addr().Unmap()
	if ip.IsUnspecified() || ip.IsMulticast() {
		return "", fmt.Errorf("cannot listen on %s: the address does not belong to a single interface", ip)
	}

	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.site {
		a := l.Addr().(*net.TCPAddr).AddrPort()
		if a.Addr().Unmap() == ip && (want.Port() == 0 || want.Port() == a.Port()) {
			return a.String(), nil
		}
	}

	if len(ls.site) >= maxListeners {
		return "", fmt.Errorf("the hub already listens on %d addresses, which is its limit", maxListeners)
	}
	l, err := ls.network.Listen("tcp", want.String())
	if err != nil {
		return "", err
	}

	ls.site = append(ls.site, l)
	ls.serve(ls.ctx, l, transport.TCP)
	ls.log.Info("listening for pilots", "address", l.Addr())
	return l.Addr().String(), nil
}

// listenPublicly makes the hub public. It listens on a port of all addresses of the host, for
// nodes that the launcher has admitted, and returns the address.
func (ls *listeners) listenPublicly(port uint16) (string, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.public != nil {
		address := ls.public.Addr().(*net.TCPAddr)
		if address.Port != int(port) {
			return "", fmt.Errorf("the hub already listens publicly on port %d", address.Port)
		}
		return address.String(), nil
	}
	l, err := ls.network.Listen("tcp", fmt.Sprintf(":%d", port))
	if err != nil {
		return "", err
	}
	ls.public = l
	ls.serve(ls.ctx, l, transport.Public)
	ls.log.Info("listening for pilots of all sites", "address", l.Addr())
	return l.Addr().String(), nil
}
