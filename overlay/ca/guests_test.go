package ca_test

import (
	"encoding/base32"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An inviter is a launcher with one invitation for one guest, which is valid for an hour.
type inviter struct {
	ca.GuestList
	signer *ca.Signer
	pin    ca.Pin
	secret ca.InvitationSecret
}

func newInviter(t *testing.T) *inviter {
	a := authority(t)
	i := &inviter{signer: a.Signer(identity(t, a, wire.RoleLauncher, "launcher")), pin: a.Pin()}
	i.Inviter = "me@laptop"
	i.Version = "v1.0.0"
	i.signer.AdmitGuests(&i.GuestList)
	var err error
	if i.secret, err = i.Invite(1, time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	return i
}

// request returns the request of the guest with the given key.
func (i *inviter) request(key byte) ca.JoinRequest {
	secret := i.secret
	return ca.JoinRequest{
		Pin:        i.pin,
		Token:      secret.ID(),
		Secret:     secret[:],
		ByLauncher: true,
		Guest:      &wire.GuestJoin{Protocol: wire.Protocol, Key: wire.GuestKey{key}},
	}
}

func (i *inviter) join(t *testing.T, req ca.JoinRequest) (*ca.Identity, error) {
	client, server := net.Pipe()
	var served sync.WaitGroup
	defer served.Wait()
	served.Go(func() { _, _ = i.signer.ServeJoin(t.Context(), server) })
	id, _, err := ca.Join(t.Context(), client, req)
	return id, err
}

func TestGuestRefused(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*testing.T, *inviter, *ca.JoinRequest)
		want    wire.Refusal
	}{
		"wrong secret":   {func(_ *testing.T, _ *inviter, r *ca.JoinRequest) { r.Secret[0]++ }, wire.RefusedUnknown},
		"other protocol": {func(_ *testing.T, _ *inviter, r *ca.JoinRequest) { r.Guest.Protocol++ }, wire.RefusedProtocol},
		"expired":        {func(*testing.T, *inviter, *ca.JoinRequest) { <-time.After(61 * time.Minute) }, wire.RefusedExpired},
		"used":           {func(t *testing.T, i *inviter, _ *ca.JoinRequest) { _, _ = i.join(t, i.request(2)) }, wire.RefusedUsed},
		"token revoked":  {func(_ *testing.T, i *inviter, r *ca.JoinRequest) { i.Revoke(r.Token) }, wire.RefusedRevoked},
		"guest revoked": {func(t *testing.T, i *inviter, r *ca.JoinRequest) {
			_, _ = i.join(t, *r)
			i.Revoke(wire.GuestSite(1))
		}, wire.RefusedRevoked},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				i := newInviter(t)
				req := i.request(1)
				c.prepare(t, i, &req)
				_, err := i.join(t, req)
				if e, ok := errors.AsType[*ca.GuestError](err); !ok || e.Refusal != c.want {
					t.Errorf("got %v, want refusal %d", err, c.want)
				}
				if c.want != wire.RefusedProtocol { // the message would name the same version twice
					wantError(t, err, ca.ErrRefused)
				}
			})
		})
	}
}

func TestGuestJoinsAgainAfterExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newInviter(t)
		var replaced wire.NodeID
		i.Admitted = func(_ ca.Guest, node wire.NodeID) { replaced = node }
		first, err := i.join(t, i.request(1))
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Hour)
		second, err := i.join(t, i.request(1))
		if err != nil {
			t.Fatal(err)
		}
		if second.Site != "guest-1" || second.Inviter != i.Inviter || replaced != first.ID {
			t.Errorf("joined %q as %s in place of %v, want %q, guest-1 and %v", second.Inviter, second.Site, replaced, i.Inviter, first.ID)
		}
	})
}

func TestGuestsRaceForOneToken(t *testing.T) {
	i := newInviter(t)
	var admitted atomic.Int32
	var guests sync.WaitGroup
	for key := range byte(8) {
		guests.Go(func() {
			if _, err := i.join(t, i.request(key)); err == nil {
				admitted.Add(1)
			}
		})
	}
	guests.Wait()
	if n := admitted.Load(); n != 1 {
		t.Errorf("%d guests were admitted, want 1", n)
	}
}

var invitation = ca.Invitation{Session: session, Pin: ca.Pin{1}, Secret: ca.InvitationSecret{2}, Hubs: []string{"hub.example.org:7000", "[2001:db8::1]:7000"}}

func TestInvitationText(t *testing.T) {
	text := invitation.Encode()
	if got, err := ca.ParseInvitation(text[:40] + "\n  " + text[40:] + "\n"); err != nil || !reflect.DeepEqual(got, invitation) {
		t.Errorf("got %+v, %v; want %+v", got, err, invitation)
	}
	for n := len("zor1"); n < len(text); n++ {
		if _, err := ca.ParseInvitation(text[:n]); !errors.Is(err, ca.ErrDamagedInvitation) {
			t.Errorf("the first %d characters: got %v, want ErrDamagedInvitation", n, err)
		}
	}
	hostile := invitation
	hostile.Hubs = []string{"\x1b[2J:1"}
	if _, err := ca.ParseInvitation(hostile.Encode()); err == nil {
		t.Error("an address with a terminal escape was accepted")
	}
}

func FuzzParseInvitation(f *testing.F) {
	const prefix = "zor1"
	encoding := base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)
	encode := func(fields []byte) string { // with a correct checksum, so that mutations reach the fields
		return prefix + encoding.EncodeToString(binary.BigEndian.AppendUint32(slices.Clone(fields), crc32.ChecksumIEEE(fields)))
	}
	seed, err := encoding.DecodeString(invitation.Encode()[len(prefix):])
	if err != nil || encode(seed[:len(seed)-crc32.Size]) != invitation.Encode() {
		f.Fatalf("the test's encoding differs from the package's: %v", err)
	}
	f.Add(seed[:len(seed)-crc32.Size])
	f.Add([]byte(invitation.Encode()))

	f.Fuzz(func(t *testing.T, data []byte) {
		ca.ParseInvitation(string(data)) // must not panic
		first, err := ca.ParseInvitation(encode(data))
		if err != nil {
			return
		}
		if second, err := ca.ParseInvitation(first.Encode()); err != nil || !reflect.DeepEqual(first, second) {
			t.Errorf("%+v became %+v, %v", first, second, err)
		}
	})
}
