package hub

import (
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A new list revokes the tokens that it omits, and gives the others no further joins.
func TestReplaceTokens(t *testing.T) {
	authority, err := ca.NewAuthority("abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	identity, err := authority.Identity(wire.RoleLauncher, "home")
	if err != nil {
		t.Fatal(err)
	}
	ts := &tokens{site: "das", log: slog.New(slog.DiscardHandler), signer: authority.Signer(identity), now: time.Now}

	secret := make([]byte, 32)
	token := func(name string) wire.Token {
		return wire.Token{Name: name, Secret: secret, Role: wire.RolePilot, Joins: 1, TTL: time.Hour}
	}
	admits := func(name string) bool {
		ours, theirs := net.Pipe()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { _, _ = ts.signer.ServeJoin(t.Context(), theirs) })
		_, _, err := ca.Join(t.Context(), ours, ca.JoinRequest{Pin: authority.Pin(), Token: name, Secret: secret})
		return err == nil
	}

	ts.replace([]wire.Token{token("used"), token("withdrawn")})
	if !admits("used") {
		t.Fatal("a current token is refused")
	}

	ts.replace([]wire.Token{token("used"), token("new")})
	for name, want := range map[string]bool{"used": false, "withdrawn": false, "new": true} {
		if got := admits(name); got != want {
			t.Errorf("the token %q admits a pilot: %v, want %v", name, got, want)
		}
	}
}
