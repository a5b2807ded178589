package ssh

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// Limits on a server's prompts during one login. Servers have their own limits: OpenSSH's sshd allows six
// wrong answers and two minutes.
const (
	maxWrong     = 6               // attempts to answer one question, including the first
	maxRounds    = 32              // keyboard-interactive requests, including those without a question
	maxQuestions = 8               // questions in one request
	maxSaid      = 24              // lines of server text shown with one question
	confirmTime  = 2 * time.Minute // timeout for the server's verdict; the user may have to confirm on a phone
)

// errHungUp is the cause of a prompt that is cancelled because the server disconnected.
var errHungUp = errors.New("the server closed the connection while it waited for an answer")

const (
	hintNobody = "type the command in a terminal, have a key added that the server takes without a question, or use openssh:// with a connection that ssh keeps open (ControlMaster)"
	hintWrong  = "codes are good for a few seconds and once; some servers lock an account after several wrong answers: log in with ssh first"
)

// factors is the state of the authentication methods other than keys during one login.
type factors struct {
	stage int  // number of methods that the server has accepted
	tries int  // keyboard-interactive exchanges in this stage
	asked bool // the current exchange had a question
	mute  bool // the server failed keyboard-interactive without asking a question
	gave  int  // number of passwords typed
	typed int  // answers in this stage, none of them accepted so far

	answered bool // the user has typed something
	rounds   int
	said     []string // server text to show with the next question
	stopped  error    // why this side gave up
}

// factor returns the next interactive method, or nil if none is left to try.
func (t *authentication) factor(c *gossh.ClientAuthContext) (gossh.AuthMethod, error) {
	f := &t.factors
	if n := len(c.PartialSuccessMethods); n > f.stage {
		*f = factors{stage: n, answered: f.answered, rounds: f.rounds, said: f.said}
	}
	if f.tries > 0 && !f.asked {
		f.mute = true
	}
	switch {
	case slices.Contains(c.AllowedMethods, "keyboard-interactive") && !f.mute:
		if f.tries >= maxWrong {
			return nil, nil
		}
		f.tries++
		f.asked = false
		return gossh.KeyboardInteractive(t.challenge), nil
	case slices.Contains(c.AllowedMethods, "password") && f.gave == 0:
		// Retries happen inside the method, so that an error other than a rejection, such as a demand for
		// a new password, ends the login.
		return gossh.RetryableAuthMethod(gossh.PasswordCallback(t.password), maxWrong), nil
	}
	return nil, nil
}

// challenge answers one keyboard-interactive request (RFC 4256). The SSH library calls it. The server's
// text is shown to the user and is not interpreted, except that a demand for a new password ends the
// login.
func (t *authentication) challenge(name, instruction string, questions []string, echos []bool) ([]string, error) {
	f := &t.factors
	t.prompted()
	f.rounds++
	if f.rounds > maxRounds || len(questions) > maxQuestions {
		return nil, t.stop(problem(gat.Denied, "", errors.New("the server asks without end")))
	}
	if expired(append([]string{name, instruction}, questions...)...) {
		return nil, t.stop(expiry())
	}
	f.said = append(f.said, lines(name)...)
	f.said = append(f.said, lines(instruction)...)
	answers := make([]string, len(questions))
	for i, q := range questions {
		again := f.tries > 1 && !f.asked
		f.asked = true
		answer, err := t.put(q, !echos[i], again)
		if err != nil {
			return nil, t.stop(err)
		}
		answers[i] = answer
	}
	if len(questions) > 0 {
		f.typed, f.answered = f.typed+1, true
	}
	t.clock.set(confirmTime)
	return answers, nil
}

// password asks for the user's password, for the SSH library.
func (t *authentication) password() (string, error) {
	f := &t.factors
	t.prompted()
	f.gave++
	answer, err := t.put("password:", true, f.gave > 1)
	if err != nil {
		return "", t.stop(err)
	}
	f.typed, f.answered = f.typed+1, true
	t.clock.set(confirmTime)
	return answer, nil
}

// prompted reports to the caller that this login cannot be repeated without the user.
func (t *authentication) prompted() {
	if t.ring.prompted != nil {
		t.ring.prompted(t.ctx)
	}
}

// put asks the user one of the server's questions. The server's lines are marked and the question carries
// the server's name, so that a server cannot imitate one of this program's own prompts.
func (t *authentication) put(question string, secret, again bool) (string, error) {
	words := lines(question)
	if len(words) == 0 {
		words = []string{"(an empty question):"}
	}
	said := append(t.said, words[:len(words)-1]...)
	t.said = nil
	if n := len(said) - maxSaid; n > 0 {
		said = append(said[:maxSaid:maxSaid], fmt.Sprintf("(%d more lines)", n))
	}
	at := t.end.String()
	text := "(" + at + ") " + words[len(words)-1]
	if len(said) > 0 {
		text = at + " says:\n  | " + strings.Join(said, "\n  | ") + "\n" + text
	}
	if again {
		text = "not accepted, again: " + text
	}
	if t.ring.ask == nil {
		return "", t.nobody(errors.New("nobody can be asked"))
	}
	resume := t.clock.pause()
	defer resume()
	answer, err := t.ring.ask(t.ctx, t.ring.site, text, secret)
	if err == nil {
		return answer, nil
	}
	refused, classified := errors.AsType[*gat.Error](err)
	switch {
	case errors.Is(context.Cause(t.ctx), errHungUp):
		// A question that was never shown may be retried.
		if classified && refused.Class == gat.Transient {
			return "", problem(gat.Transient, "", fmt.Errorf("%w: %w", errHungUp, refused.Err))
		}
		return "", problem(gat.Denied, "", errHungUp)
	case t.ctx.Err() != nil:
		return "", context.Cause(t.ctx)
	case classified && errors.Is(err, gat.ErrUnanswered):
		return "", problem(refused.Class, refused.Hint, refused.Err)
	case classified:
		err = refused.Err
	}
	return "", t.nobody(err)
}

// nobody returns the error for a question that the user could not be asked.
func (t *authentication) nobody(err error) error {
	wants := "the server asks for a password or a code"
	if tried := t.offered(); tried != "" && t.stage == 0 {
		wants = tried + "; then " + wants
	}
	return problem(gat.Denied, hintNobody, fmt.Errorf("%s: %w", wants, err))
}

// stop abandons the login with err, unless it was already abandoned. It returns the first such error.
func (t *authentication) stop(err error) error {
	if t.stopped == nil {
		t.stopped = err
	}
	return t.stopped
}

func expiry() error {
	return problem(gat.Denied, shell.HintExpired, errors.New("the password has expired: the server asks for a new one"))
}

// expired reports whether a server's messages demand a new password.
func expired(texts ...string) bool { return shell.Expired(texts...) }

// lines splits text from a server into lines that are safe to display.
func lines(text string) []string { return shell.Lines(text) }
