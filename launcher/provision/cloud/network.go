package cloud

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// allowOf returns the addresses from which the run's firewall admits logins. Nil means this machine's public
// address. The address from which a jump host or a VPN connects is unknown, so private instances admit all
// private addresses (RFC 1918).
func allowOf(site *sites.Site) []netip.Prefix {
	if c := site.Cloud; len(c.Allow) > 0 || !c.Rules.Private {
		return c.Allow
	}
	return []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("192.168.0.0/16")}
}

// Admitted describes the addresses from which a site's instances accept logins.
func Admitted(site *sites.Site) string {
	if allow := allowOf(site); allow != nil {
		return fmt.Sprint(allow)
	}
	return "this machine's address"
}

// addressOf returns the address at which the launcher logs in to an instance.
func (renter *Renter) addressOf(t iaas.Resource) netip.Addr {
	if renter.config.Cloud.Rules.Private {
		return t.Private
	}
	return t.Public
}

// logInToJump logs in to a site's jump host with the user's own settings. It returns nil if the site has none.
func logInToJump(ctx context.Context, cfg gat.SiteConfig, site *sites.Site) (*gat.Site, error) {
	if site.Cloud.Jump == nil {
		return nil, nil
	}
	cfg.Name = site.Name + "/" + site.Cloud.Jump.Hostname()
	cfg.URLs = []*url.URL{site.Cloud.Jump}
	jump, err := gat.NewSite(cfg)
	if err != nil {
		return nil, err
	}
	if err := jump.Login(ctx); err != nil {
		jump.Close()
		return nil, fmt.Errorf("log in to the jump host: %w", err)
	}
	return jump, nil
}

// dial connects to an instance, through the jump host if there is one. It is safe for concurrent use.
func (renter *Renter) dial(ctx context.Context, network, address string) (net.Conn, error) {
	switch {
	case renter.jump != nil:
		conn, err := renter.jump.Forward(ctx, "tcp", address)
		if errors.Is(err, gat.ErrForwarding) {
			return host.RelayThrough(renter.jump)(ctx, network, address)
		}
		return conn, err
	case renter.Gat.Dial != nil:
		return renter.Gat.Dial(ctx, network, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}
