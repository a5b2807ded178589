package testbed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
)

// Oddity describes how a host differs from an ordinary one. An Oddity with only a name is an ordinary
// host. [Linux310] and [AArch64] return more complex ones.
type Oddity struct {
	// Name is the host's name: lower case, one word.
	Name string
	// Shell is the login shell of alice; empty means /bin/bash.
	Shell string
	// SSHD holds lines that are put at the start of sshd_config.
	SSHD string
	// Setup is a shell script that root runs on the host before sshd starts. The files that it creates do
	// not count as leftovers.
	Setup string

	// start is a prefix for the command that starts sshd, such as a program that emulates another kind of
	// machine.
	start []string
}

// Odd is a running [Net] of hosts that each have an [Oddity]. All of them are in the client's network.
type Odd struct {
	*Net
}

// maxOdd is the number of hosts for which an [Odd] has addresses.
const maxOdd = 50

// OddHosts starts a host for each oddity, and stops the hosts when the test ends. It skips or fails the
// test as [Require] does. Two dozen hosts take about two seconds to start.
func OddHosts(t testing.TB, oddities ...Oddity) *Odd {
	t.Helper()
	require(t, "tcsh", "csh", "fish", "busybox-static")
	return startForTest(t, func(ctx context.Context) (*Odd, error) { return startOdd(ctx, oddities) })
}

func startOdd(ctx context.Context, oddities []Oddity) (_ *Odd, err error) {
	if len(oddities) > maxOdd {
		return nil, fmt.Errorf("%d hosts requested, and the limit is %d", len(oddities), maxOdd)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	o := &Odd{Net: newNet()}
	defer func() {
		if err != nil {
			err = errors.Join(err, o.Close())
		}
	}()
	s := newSubnet()
	for i, odd := range oddities {
		h := &Host{Name: odd.Name, User: "alice", odd: odd}
		h.ports = []port{s.on(outer, "eth0", fmt.Sprintf("odd%d", i), byte(11+i))}
		h.Addr = h.ports[0].addr.Addr().String()
		o.hosts = append(o.hosts, h)
	}
	if err := o.build(ctx, s.on(outer, "eth0", "client0", 1), 1); err != nil {
		return nil, err
	}
	return o, nil
}

// Host returns the host of that name, or nil.
func (n *Net) Host(name string) *Host {
	for _, h := range n.hosts {
		if h.Name == name {
			return h
		}
	}
	return nil
}

// makeOdd runs the Setup script of the host's Oddity.
func (h *Host) makeOdd(ctx context.Context) error {
	if h.odd.Setup == "" {
		return nil
	}
	_, err := h.Exec(ctx, "/bin/sh", "-ec", h.odd.Setup)
	return err
}

// passwd returns db, the contents of /etc/passwd, with alice's login shell replaced.
func (o Oddity) passwd(db []byte) []byte {
	if o.Shell == "" {
		return db
	}
	a, _ := accountOf("alice")
	return bytes.Replace(db, []byte(":"+a.home+":/bin/bash\n"), []byte(":"+a.home+":"+o.Shell+"\n"), 1)
}
