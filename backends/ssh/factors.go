package ssh

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// Limits on a server's prompts during one login. Servers have their own limits: OpenSSH's sshd allows six
// wrong answers and two minutes.
const (
	maxAnswers     = 6               // attempts to answer one question, including the first
	maxRounds      = 32              // keyboard-interactive requests, including those without a question
	maxQuestions   = 8               // questions in one request
	maxServerLines = 24              // lines of server text shown with one question
	confirmTimeout = 2 * time.Minute // timeout for the server's verdict; the user may have to confirm on a phone
)

// errHungUp is the cause of a prompt that is cancelled because the server disconnected.
var errHungUp = errors.New("the server closed the connection while it waited for an answer")

const (
	hintCannotPrompt = "run the command in a terminal, add a key that the server accepts without a prompt, or use " + systemClient + " with an open ControlMaster connection"
	hintWrongAnswer  = "test the login with ssh and a new code before you retry, because some servers lock an account after several wrong answers"
)

// factors is the state of the authentication methods other than keys during one login.
type factors struct {
	stage     int  // number of methods that the server has accepted
	tries     int  // keyboard-interactive exchanges since the server last accepted a method
	asked     bool // the current exchange had a question
	noPrompts bool // the server failed keyboard-interactive without asking a question
	passwords int  // number of passwords typed
	typed     int  // answers typed since the server last accepted a method

	answered   bool // the user has typed something
	rounds     int
	serverText []string // server text to show with the next question
	stopped    error    // why the client abandoned the login; nil if it has not
}

// advance starts the next stage if the server has accepted another method. It has accepted that many in all.
func (f *factors) advance(accepted int) {
	if accepted > f.stage {
		*f = factors{stage: accepted, answered: f.answered, rounds: f.rounds, serverText: f.serverText}
	}
	if f.tries > 0 && !f.asked {
		f.noPrompts = true
	}
}

// factor returns the named authentication method that prompts the user (keyboard-interactive or password), or nil if that
// has no attempt left.
func (a *authentication) factor(name string) gossh.AuthMethod {
	f := &a.factors
	limit := answerLimit(a.ring.config)
	if f.tries >= limit && !f.noPrompts {
		return nil // the password method would mostly ask the same question again
	}

	switch {
	case name == "keyboard-interactive" && !f.noPrompts:
		f.tries++
		f.asked = false
		return gossh.KeyboardInteractive(a.challenge)
	case name == "password" && f.passwords == 0:
		// Retries happen inside the method, so that an error other than a rejection, such as a demand for
		// a new password, ends the login.
		return gossh.RetryableAuthMethod(gossh.PasswordCallback(a.password), limit)
	}
	return nil
}

// challenge answers one keyboard-interactive request (RFC 4256). The SSH library calls it. The server's
// text is shown to the user and is not interpreted, except that a demand for a new password ends the
// login.
func (a *authentication) challenge(name, instruction string, questions []string, echos []bool) ([]string, error) {
	f := &a.factors
	a.prompted()
	f.rounds++
	if f.rounds > maxRounds || len(questions) > maxQuestions {
		return nil, a.stop(problem(gat.Denied, "", errors.New("the server sent too many prompts")))
	}
	if expired(append([]string{name, instruction}, questions...)...) {
		return nil, a.stop(expiredPasswordError())
	}

	f.serverText = append(f.serverText, lines(name)...)
	f.serverText = append(f.serverText, lines(instruction)...)

	answers := make([]string, len(questions))
	for i, q := range questions {
		again := f.tries > 1 && !f.asked
		f.asked = true
		answer, err := a.prompt(q, !echos[i], again)
		if err != nil {
			return nil, a.stop(err)
		}
		answers[i] = answer
	}

	if len(questions) > 0 {
		f.typed = f.typed + 1
		f.answered = true
	}
	a.clock.set(confirmTimeout)
	return answers, nil
}

// password prompts for the user's password. The SSH library calls it.
func (a *authentication) password() (string, error) {
	f := &a.factors
	a.prompted()
	f.passwords++
	answer, err := a.prompt("password:", true, f.passwords > 1)
	if err != nil {
		return "", a.stop(err)
	}
	f.typed = f.typed + 1
	f.answered = true
	a.clock.set(confirmTimeout)
	return answer, nil
}

// prompted reports to the caller that this login cannot be repeated without the user.
func (a *authentication) prompted() {
	if a.ring.prompted != nil {
		a.ring.prompted(a.ctx)
	}
}

// prompt asks the user one of the server's questions. The server's lines are marked and the question carries
// the server's name, so that a server cannot imitate one of this program's own prompts.
func (a *authentication) prompt(question string, secret, again bool) (string, error) {
	questionLines := lines(question)
	if len(questionLines) == 0 {
		questionLines = []string{"(empty prompt):"}
	}

	shown := append(a.serverText, questionLines[:len(questionLines)-1]...)
	a.serverText = nil
	if n := len(shown) - maxServerLines; n > 0 {
		shown = append(shown[:maxServerLines:maxServerLines], fmt.Sprintf("(%d more lines)", n))
	}

	at := a.server.String()
	text := "(" + at + ") " + questionLines[len(questionLines)-1]
	if len(shown) > 0 {
		text = at + " says:\n  | " + strings.Join(shown, "\n  | ") + "\n" + text
	}
	if again {
		text = "not accepted, try again: " + text
	}

	if a.ring.ask == nil {
		return "", a.cannotPromptError(errors.New("cannot prompt for an answer"))
	}

	resume := a.clock.pause()
	defer resume()
	answer, err := a.ring.ask(a.ctx, a.ring.site, text, secret)
	if err == nil {
		return answer, nil
	}

	refused, classified := errors.AsType[*gat.Error](err)
	switch {
	case errors.Is(context.Cause(a.ctx), errHungUp):
		// The login may be retried if the question was never shown to the user.
		if classified && refused.Class == gat.Transient {
			return "", problem(gat.Transient, "", fmt.Errorf("%w: %w", errHungUp, refused.Err))
		}
		return "", problem(gat.Denied, "", errHungUp)
	case a.ctx.Err() != nil:
		return "", context.Cause(a.ctx)
	case classified && errors.Is(err, gat.ErrUnanswered):
		return "", problem(refused.Class, refused.Hint, refused.Err)
	case classified:
		err = refused.Err
	}
	return "", a.cannotPromptError(err)
}

// cannotPromptError returns the error for a question that the user could not be asked.
func (a *authentication) cannotPromptError(err error) error {
	wants := "the server asks for a password or a code"
	if tried := a.offered(); tried != "" && a.stage == 0 {
		wants = tried + "; then " + wants
	}
	return problem(gat.Denied, hintCannotPrompt, fmt.Errorf("%s: %w", wants, err))
}

// stop abandons the login with err, unless it was already abandoned. It returns the first such error.
func (a *authentication) stop(err error) error {
	if a.stopped == nil {
		a.stopped = err
	}
	return a.stopped
}

func expiredPasswordError() error {
	return problem(gat.Denied, shell.HintExpired, errors.New("the password has expired, and the server asks for a new one"))
}

// expired reports whether a server's messages demand a new password.
func expired(texts ...string) bool { return shell.Expired(texts...) }

// lines splits text from a server into lines that are safe to display.
func lines(text string) []string { return shell.Lines(text) }
