package openssh

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// maxHelpers is the maximum number of concurrent askpass helpers: one for each host that a login passes
// through, and one for a notice.
const maxHelpers = 8

// prompter passes the prompts of one ssh process to the user, one at a time.
type prompter struct {
	listener  net.Listener
	site      string
	ask       gat.Asker
	notify    func()          // called after the user has given a password, code or confirmation, which a later login cannot reuse
	ctx       context.Context // ends with the login
	cancel    context.CancelFunc
	semaphore chan struct{}
	asking    sync.Mutex

	mu          sync.Mutex
	open        int  // number of prompts that are waiting for an answer
	interactive bool // the login needed a password, code or confirmation from the user
	err         error
}

// newPrompter listens for prompts on a socket in dir. Pending prompts are cancelled when ctx ends.
func newPrompter(ctx context.Context, dir string, t gat.Target) (*prompter, error) {
	listener, err := net.Listen("unix", filepath.Join(dir, "a"))
	if err != nil {
		return nil, fmt.Errorf("create a socket for ssh's prompts: %w", err)
	}
	a := &prompter{listener: listener, site: t.Site, ask: t.Ask, semaphore: make(chan struct{}, maxHelpers)}
	a.ctx, a.cancel = context.WithCancel(ctx)
	a.notify = func() {
		if t.Prompted != nil {
			t.Prompted(ctx)
		}
	}
	go a.serve() // exits when the listener is closed
	return a, nil
}

func (p *prompter) serve() {
	for {
		conn, err := p.listener.Accept()
		if err != nil {
			return
		}
		select {
		case p.semaphore <- struct{}{}:
			go func() { // exits when the connection or the login is closed
				defer func() { <-p.semaphore }()
				defer conn.Close()
				p.answer(conn)
			}()
		default:
			conn.Close()
		}
	}
}

// answer reads one prompt and writes the user's answer.
func (p *prompter) answer(conn net.Conn) {
	defer context.AfterFunc(p.ctx, func() { conn.Close() })()
	var head [5]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return
	}
	prompt := make([]byte, min(binary.BigEndian.Uint32(head[1:]), maxPrompt))
	if _, err := io.ReadFull(conn, prompt); err != nil {
		return
	}

	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	go func() { // ssh cancels a prompt by ending the helper, which closes conn
		_, _ = io.Copy(io.Discard, conn)
		cancel()
	}()

	answer, err := p.showPrompt(ctx, head[0], strings.Join(shell.Lines(string(prompt)), "\n"))
	if err == nil {
		_, _ = conn.Write(append([]byte{'y'}, answer...)) // ssh may have withdrawn the prompt
	}
}

// showPrompt prompts the user, after all earlier prompts of this login have ended.
func (p *prompter) showPrompt(ctx context.Context, kind byte, prompt string) (string, error) {
	p.count(1)
	defer p.count(-1)

	p.asking.Lock()
	defer p.asking.Unlock()
	if err := p.failed(); err != nil {
		return "", err
	}

	host := isHostKey(prompt)
	if !host && shell.Expired(prompt) {
		err := errors.New("the password has expired, and the server asks for a new one")
		p.fail(problem(gat.Denied, shell.HintExpired, err))
		return "", err
	}

	answer, err := p.ask(ctx, p.site, prompt, kind == kindQuestion && !host)
	switch {
	case ctx.Err() != nil || kind == kindNotice:
		// A notice needs no answer. ssh continues when the user has done what it asks.
		if kind == kindNotice {
			p.prompted()
		}
		return "", context.Canceled
	case err != nil:
		class := gat.Denied
		hint := ""
		cause := err
		if e, ok := errors.AsType[*gat.Error](err); ok {
			class = e.Class
			hint = e.Hint
			cause = e.Err
		}
		p.fail(problem(class, hint, fmt.Errorf("cannot get an answer to ssh's prompt %q: %w", lastLine(prompt), cause)))
		return "", err
	case kind == kindConfirm:
		p.prompted()
		if !strings.EqualFold(strings.TrimSpace(answer), "yes") {
			return "", errors.New("the user did not confirm")
		}
		return "", nil
	}

	if !host {
		p.prompted()
	}
	return answer, nil
}

// isHostKey reports whether a prompt is about a host key. The answer is not secret and is needed only
// once, because ssh saves the key.
func isHostKey(prompt string) bool {
	return strings.Contains(prompt, "(yes/no") || strings.HasPrefix(prompt, "Please type 'yes'")
}

func (p *prompter) count(n int) {
	p.mu.Lock()
	p.open += n
	p.mu.Unlock()
}

// waiting reports whether the user is being asked.
func (p *prompter) waiting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open > 0
}

// fail records why the login is abandoned. No further prompts are shown.
func (p *prompter) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
	}
}

// prompted records that the login needed a password, code or confirmation, so it cannot be repeated
// without the user.
func (p *prompter) prompted() {
	p.mu.Lock()
	p.interactive = true
	p.mu.Unlock()
	p.notify()
}

func (p *prompter) wasInteractive() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.interactive
}

func (p *prompter) failed() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *prompter) close() {
	p.cancel()
	p.listener.Close()
}
