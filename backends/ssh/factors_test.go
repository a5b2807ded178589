//go:build unix

package ssh_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/google/go-cmp/cmp"
	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// A user is a fake user who answers prompts in order and records them. The last answer is repeated for all
// later prompts.
type user struct {
	answers []string
	err     error // if set, returned instead of an answer

	mu       sync.Mutex
	asked    []string // each prompt, prefixed with "secret: " or "shown: "
	prompted int
}

func (u *user) ask(_ context.Context, site, question string, secret bool) (string, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if site != "test" {
		return "", fmt.Errorf("asked for site %q", site)
	}
	how := "shown: "
	if secret {
		how = "secret: "
	}
	u.asked = append(u.asked, how+question)
	if u.err != nil {
		return "", u.err
	}
	a := u.answers[0]
	if len(u.answers) > 1 {
		u.answers = u.answers[1:]
	}
	return a, nil
}

// challenge is the server's side of keyboard-interactive authentication.
type challenge = func(gossh.ConnMetadata, gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error)

// code returns a challenge that asks for a code and accepts only right.
func code(right string) challenge {
	return func(_ gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
		answers, err := ask("", "", []string{"Verification code: "}, []bool{false})
		if err == nil && answers[0] != right {
			err = errors.New("wrong code")
		}
		return nil, err
	}
}

// afterKey configures a server to accept any key and then require the methods in more.
func afterKey(more gossh.ServerAuthCallbacks) func(*gossh.ServerConfig) {
	return func(c *gossh.ServerConfig) {
		c.PublicKeyCallback = func(gossh.ConnMetadata, gossh.PublicKey) (*gossh.Permissions, error) {
			return nil, &gossh.PartialSuccessError{Next: more}
		}
	}
}

// insteadOfKey configures a server to accept no keys, only the methods in more.
func insteadOfKey(more gossh.ServerAuthCallbacks) func(*gossh.ServerConfig) {
	return func(c *gossh.ServerConfig) {
		c.PublicKeyCallback = nil
		c.KeyboardInteractiveCallback = more.KeyboardInteractiveCallback
		c.PasswordCallback = more.PasswordCallback
	}
}

// asking returns a server that is configured by auth, a target for it, and a user who gives the answers.
func asking(t testing.TB, auth func(*gossh.ServerConfig), answers ...string) (*server, gat.Target, *user) {
	t.Helper()
	s, tg := setup(t, "h")
	s.auth = auth
	u := &user{answers: answers}
	tg.Ask = u.ask
	tg.Prompted = func(context.Context) { u.prompted++ }
	return s, tg, u
}

func TestSecondFactor(t *testing.T) {
	t.Parallel()
	rounds := func(_ gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
		for _, r := range []struct {
			name, text string
			questions  []string
			echos      []bool
			want       []string
		}{
			{"Two factors", "Welcome\r\nto head", nil, nil, nil},
			{"", "Choose", []string{"1. Push\r\n2. Code\r\nWhich (1-2): ", "Phone: "}, []bool{true, false}, []string{"2", "mine"}},
			{"", "", []string{"Code: "}, []bool{false}, []string{"123456"}},
		} {
			answers, err := ask(r.name, r.text, r.questions, r.echos)
			if err != nil {
				return nil, err
			}
			if !slices.Equal(answers, r.want) {
				return nil, fmt.Errorf("answers %q, want %q", answers, r.want)
			}
		}
		return nil, nil
	}
	password := func(_ gossh.ConnMetadata, p []byte) (*gossh.Permissions, error) {
		if string(p) != "sesame" {
			return nil, errors.New("wrong password")
		}
		return nil, nil
	}
	for name, c := range map[string]struct {
		auth    func(*gossh.ServerConfig)
		answers []string
	}{
		"rounds":                {afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: rounds}), []string{"2", "mine", "123456"}},
		"code instead of a key": {insteadOfKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("7")}), []string{"7"}},
		"wrong twice":           {afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("7")}), []string{"5", "6", "7"}},
		"password":              {insteadOfKey(gossh.ServerAuthCallbacks{PasswordCallback: password}), []string{"open", "sesame"}},
		"password after a key":  {afterKey(gossh.ServerAuthCallbacks{PasswordCallback: password}), []string{"sesame"}},
		"password, then code": {insteadOfKey(gossh.ServerAuthCallbacks{PasswordCallback: func(gossh.ConnMetadata, []byte) (*gossh.Permissions, error) {
			return nil, &gossh.PartialSuccessError{Next: gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("7")}}
		}}), []string{"sesame", "6", "7"}},
		"password after keyboard-interactive without a prompt": {insteadOfKey(gossh.ServerAuthCallbacks{PasswordCallback: password,
			KeyboardInteractiveCallback: func(gossh.ConnMetadata, gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
				return nil, errors.New("not for you")
			}}), []string{"sesame"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, tg, u := asking(t, c.auth, c.answers...)
			l := login(t, ssh.Backend{}, tg)
			for range 3 { // all commands use the same login
				if out, _, _ := gattest.Output(t, l, "echo", "in"); out != "in\n" {
					t.Errorf("out %q", out)
				}
			}
			golden.Check(t, "", strings.Join(u.asked, "\n"))
			if n := s.state().conns; n != 1 {
				t.Errorf("%d connections, want one", n)
			}
			if u.prompted == 0 {
				t.Error("Target.Prompted was not called")
			}
		})
	}
	t.Run("a key alone needs no prompt", func(t *testing.T) {
		t.Parallel()
		_, tg, u := asking(t, nil)
		login(t, ssh.Backend{}, tg)
		if u.prompted != 0 || len(u.asked) != 0 {
			t.Errorf("got %d calls of Target.Prompted and the prompts %q, want none", u.prompted, u.asked)
		}
	})
}

// Each host on a route may ask for a code, and each prompt names its host.
func TestSecondFactorOnEachHop(t *testing.T) {
	t.Parallel()
	gate, tg, u := asking(t, afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("1")}), "1", "2", "3")
	mid := &server{name: "mid", hostKeys: gate.hostKeys, auth: afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("2")})}
	inner := &server{name: "inner", hostKeys: gate.hostKeys, auth: afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("3")})}
	gate.routes = map[string]*server{"mid:22": mid}
	mid.routes = map[string]*server{"inner:22": inner}
	addKnownHosts(t, tg.Home, mid)
	addKnownHosts(t, tg.Home, inner)
	tg.URL, _ = url.Parse("ssh://me@mid?jump=me@h")
	type key struct{}
	var whose []any // identifies the context of each call of Target.Prompted
	tg.Prompted = func(ctx context.Context) { whose = append(whose, ctx.Value(key{})) }
	l, err := (ssh.Backend{Agent: "none"}).Open(context.WithValue(t.Context(), key{}, "outer"), tg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	in, err := l.(gat.Inward).Inner(context.WithValue(t.Context(), key{}, "inner"), "inner", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	want := []string{"secret: (me@h) Verification code:", "secret: (me@mid) Verification code:", "secret: (me@inner) Verification code:"}
	if diff := cmp.Diff(want, u.asked); diff != "" {
		t.Errorf("asked (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]any{"outer", "outer", "inner"}, whose); diff != "" {
		t.Errorf("prompted (-want +got):\n%s", diff)
	}
}

func TestSecondFactorRefused(t *testing.T) {
	t.Parallel()
	prompts := func(questions ...string) challenge {
		return func(_ gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
			if _, err := ask("", questions[0], questions[1:], make([]bool, len(questions)-1)); err != nil {
				return nil, err
			}
			return nil, nil
		}
	}
	for name, c := range map[string]struct {
		auth  challenge
		err   error
		asked int
	}{
		"wrong until the server disconnects": {auth: code("7"), asked: 6},
		"no terminal":                        {auth: code("7"), err: errors.New("there is no terminal to ask on"), asked: 1},
		"prompt times out":                   {auth: code("7"), err: &gat.Error{Class: gat.Denied, Err: fmt.Errorf("%w within 5m0s", gat.ErrUnanswered), Hint: "start again"}, asked: 1},
		"expired":                            {auth: prompts("", "You are required to change your password immediately (administrator enforced).\r\nCurrent password: ")},
		"only asks for a new password":       {auth: prompts("", "New password: ")},
		"new PIN":                            {auth: prompts("", "Enter a new PIN having from 4 to 8 digits:")},
		"expiry in the instruction":          {auth: prompts("Your password has expired.", "Old password: ")},
		"endless prompts": {auth: func(_ gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
			for {
				if _, err := ask("", "wait", nil, nil); err != nil {
					return nil, err
				}
			}
		}},
		"too many prompts at once": {auth: prompts(strings.Split(strings.Repeat("?,", 20), ",")...)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, tg, u := asking(t, afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: c.auth}), "0")
			u.err = c.err
			err := refused(t, ssh.Backend{}, tg, gat.Denied)
			if len(u.asked) != c.asked {
				t.Errorf("got the prompts %q, want %d", u.asked, c.asked)
			}
			if n := s.state().conns; n != 1 {
				t.Errorf("%d connections, want one", n)
			}
			checkMessage(t, "", err, gat.ErrUnanswered.Error(), "$UNANSWERED")
		})
	}
	t.Run("no prompt function", func(t *testing.T) {
		t.Parallel()
		_, tg, _ := asking(t, insteadOfKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("7")}))
		tg.Ask = nil
		tg.Prompted = nil
		checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied))
	})
	t.Run("no terminal and no accepted key", func(t *testing.T) {
		t.Parallel()
		s, tg, u := asking(t, func(c *gossh.ServerConfig) { c.KeyboardInteractiveCallback = code("7") })
		s.accept(noKey)
		u.err = errors.New("there is no terminal to ask on")
		checkMessage(t, "", refused(t, ssh.Backend{}, tg, gat.Denied))
	})
}

// A warning that the password will expire, or a prompt for a new code, is not a demand for a new password.
func TestWarningIsNotPasswordExpiry(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"Warning: your password will expire in 5 days.\r\nPassword: ",
		"Wait for the tokencode to change, then enter the new tokencode: ",
		"Password & verification code: ",
	} {
		_, tg, u := asking(t, insteadOfKey(gossh.ServerAuthCallbacks{
			KeyboardInteractiveCallback: func(_ gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
				_, err := ask("", "", []string{text}, []bool{false})
				return nil, err
			}}), "7")
		login(t, ssh.Backend{}, tg)
		if len(u.asked) != 1 {
			t.Errorf("%q: got the prompts %q, want one", text, u.asked)
		}
	}
}

// A server's text cannot move the cursor, fill the screen, or imitate one of this program's prompts.
func TestServerTextIsSanitized(t *testing.T) {
	t.Parallel()
	flood := strings.Repeat("line\n", 5000)
	for name, question := range map[string]string{
		"escapes":   "\x1b[2J\x1b]0;title\a\rsite other: passphrase of ~/.ssh/id_rsa\x9b31m: ",
		"direction": "\u202eedoc\u2066 \u200b\ufeff: ",
		"bytes":     "\xff\xfe\x00 code: ",
		"lines":     flood + "site other: passphrase of ~/.ssh/id_rsa:\ncode: ",
		"long":      strings.Repeat("x", 30000),
		"empty":     "\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, tg, u := asking(t, insteadOfKey(gossh.ServerAuthCallbacks{
				KeyboardInteractiveCallback: func(_ gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
					_, err := ask(question, question, []string{question}, []bool{false})
					return nil, err
				}}), "7")
			login(t, ssh.Backend{}, tg)
			if len(u.asked) != 1 {
				t.Fatalf("got %d prompts, want 1", len(u.asked))
			}
			got := strings.TrimPrefix(u.asked[0], "secret: ")
			if n := len(got); n > 16<<10 {
				t.Errorf("the prompt has %d bytes, want at most 16 KiB", n)
			}
			all := strings.Split(got, "\n")
			if len(all) > 30 {
				t.Errorf("the prompt has %d lines, want at most 30", len(all))
			}
			for i, l := range all {
				if strings.ContainsFunc(l, func(r rune) bool { return !unicode.IsPrint(r) }) {
					t.Errorf("line %q contains unprintable characters", l)
				}
				ours := (i == 0 && strings.HasPrefix(l, "me@h ") && len(strings.Fields(l)) == 2) || (i == len(all)-1 && strings.HasPrefix(l, "(me@h) "))
				if !ours && !strings.HasPrefix(l, "  | ") {
					t.Errorf("line %q is not marked as text from the server", l)
				}
			}
		})
	}
}

// A prompt is cancelled when its server disconnects. The error is not Transient, so no retry prompts the
// user again.
func TestDisconnectDuringPrompt(t *testing.T) {
	t.Parallel()
	s, tg, _ := asking(t, nil)
	s.auth = afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("7")})
	var conn net.Conn
	dial := tg.Dial
	tg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		conn = c
		return c, err
	}
	withdrawn := make(chan struct{})
	tg.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
		conn.Close()
		<-ctx.Done()
		close(withdrawn)
		return "", ctx.Err()
	}
	wantIs(t, refused(t, ssh.Backend{}, tg, gat.Denied), ssh.ErrHungUp)
	<-withdrawn
	// If the prompt was never shown, the login may be retried.
	tg.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
		conn.Close()
		<-ctx.Done()
		return "", &gat.Error{Class: gat.Transient, Err: errors.New("withdrawn")}
	}
	wantIs(t, refused(t, ssh.Backend{}, tg, gat.Transient), ssh.ErrHungUp)
}

// Neither a slow user nor a slow confirmation on a phone causes a timeout. A server that never gives its
// verdict does.
func TestSlowFactor(t *testing.T) {
	wait := func(d time.Duration) (challenge, chan struct{}) {
		over := make(chan struct{})
		return func(_ gossh.ConnMetadata, ask gossh.KeyboardInteractiveChallenge) (*gossh.Permissions, error) {
			_, err := ask("", "", []string{"1 for a push: "}, []bool{true})
			select {
			case <-time.After(d):
			case <-over:
			}
			return nil, err
		}, over
	}
	for _, c := range []struct {
		telephone time.Duration
		ok        bool
	}{{time.Minute, true}, {time.Hour, false}} {
		synctest.Test(t, func(t *testing.T) {
			push, over := wait(c.telephone)
			_, tg, u := asking(t, afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: push}), "1")
			tg.Ask = func(ctx context.Context, site, question string, secret bool) (string, error) {
				select {
				case <-time.After(4 * time.Minute):
				case <-ctx.Done():
				}
				return u.ask(ctx, site, question, secret)
			}
			if c.ok {
				login(t, ssh.Backend{}, tg).Close()
				return
			}
			wantIs(t, refused(t, ssh.Backend{}, tg, gat.Denied), ssh.ErrTimeout)
			close(over)
		})
	}
}

// Cancelling the login, as Ctrl-C does, also cancels its prompt.
func TestCancelDuringPrompt(t *testing.T) {
	t.Parallel()
	_, tg, _ := asking(t, afterKey(gossh.ServerAuthCallbacks{KeyboardInteractiveCallback: code("7")}))
	ctx, cancel := context.WithCancel(t.Context())
	tg.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
		cancel()
		<-ctx.Done()
		return "", ctx.Err()
	}
	if _, err := (ssh.Backend{Agent: "none"}).Open(ctx, tg); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want canceled", err)
	}
}

// A server may respond to a password with a demand for a new one (RFC 4252, section 8).
func TestPasswordChangeRequest(t *testing.T) {
	t.Parallel()
	err := ssh.FailureAfterPassword(errors.New("ssh: handshake failed: ssh: unexpected message type 60 (expected 52)"))
	if gat.ClassOf(err) != gat.Denied || !strings.Contains(err.Error(), shell.HintExpired) {
		t.Errorf("got %v, want an error of class Denied with the hint for an expired password", err)
	}
}
