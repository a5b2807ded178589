package program

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// A maker is the login of a program that makes hosts.
type maker struct{ *login }

// MakeHosts implements [gat.HostMaker].
func (m maker) MakeHosts(ctx context.Context, spec gat.HostSpec) error {
	const op = "make hosts"
	if err := spec.Validate(); err != nil {
		return &gat.Error{Class: gat.Invalid, Op: op, Err: err}
	}
	_, err := m.call(ctx, op, request{Do: "make", Group: spec.Group, Count: spec.Count, Key: spec.Key, Resources: resourcesOf(spec.Resources)}, m.limit)
	return err
}

// Hosts implements [gat.HostMaker].
func (m maker) Hosts(ctx context.Context, group string) ([]gat.Host, error) {
	a, err := m.call(ctx, "list hosts", request{Do: "hosts", Group: group}, m.limit)
	if err != nil {
		return nil, err
	}
	var hosts []gat.Host
	for _, h := range a.Hosts {
		hosts = append(hosts, gat.Host{ID: h.ID, Address: h.Address, Key: h.Key, Until: time.Unix(h.Until, 0)})
	}
	return hosts, nil
}

// EndHosts implements [gat.HostMaker].
func (m maker) EndHosts(ctx context.Context, ids ...gat.JobID) error {
	return m.parts(ids, func(ids []gat.JobID) error {
		_, err := m.call(ctx, "end hosts", request{Do: "end", IDs: ids}, m.limit)
		return err
	})
}

// A madeHost is a [gat.Host] in an answer.
type madeHost struct {
	ID      gat.JobID `json:"id"`
	Address string    `json:"address"`
	Key     string    `json:"key"`
	Until   int64     `json:"until"` // Unix time
}

// Neither may look like an option of ssh, or add a line to known_hosts.
var (
	hostAddress = regexp.MustCompile(`^\w[\w.-]*@(\w[\w.-]*|\[[0-9A-Fa-f:.]+\]):\d{1,5}$`)
	hostKey     = regexp.MustCompile(`^\w[\w.@-]* [A-Za-z0-9+/=]+$`)
)

func (h madeHost) validate() error {
	switch err := h.ID.Validate(); {
	case err != nil:
		return err
	case h.Until <= 0:
		return fmt.Errorf("host %s has no end: write until", h.ID)
	case h.Address == "":
	case !hostAddress.MatchString(h.Address):
		return fmt.Errorf("host %s has the address %q: write USER@HOST:PORT", h.ID, shown(h.Address))
	case !hostKey.MatchString(h.Key):
		return fmt.Errorf("host %s has the key %q: write its type, a space and the key in base64", h.ID, shown(h.Key))
	}
	return nil
}

var _ gat.HostMaker = maker{}
