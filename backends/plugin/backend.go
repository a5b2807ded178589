package plugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// Prefix is the part of a plugin's program name that precedes its scheme.
const Prefix = "zorilla-backend-"

// The defaults of [Backend].
const (
	defaultStartTimeout  = 10 * time.Second
	defaultAnswerTimeout = time.Minute
)

// maxQuestions is the maximum number of questions that one login may ask the user.
const maxQuestions = 10

// Backend reaches sites through one plugin program.
type Backend struct {
	Scheme string
	Path   string // path of the program

	Start  time.Duration // timeout for the program's greeting; 0 means 10 s
	Answer time.Duration // timeout for answers except to open, read, write and wait; 0 means 1 minute

	kind gat.Kind
}

// Find returns the backend for a scheme, if there is a program for it on PATH or beside
// the program that runs. It starts that program to learn the kind of its sites; it does not log in.
func Find(scheme string) (Backend, bool) {
	b := Backend{Scheme: scheme, Path: Locate(scheme)}
	if b.Path == "" {
		return Backend{}, false
	}
	b.kind = b.probeKind()
	return b, true
}

// Locate returns the path of the program that [Find] would use, or "" if there is none.
func Locate(scheme string) string {
	places := []string{Prefix + scheme}
	if self, err := os.Executable(); err == nil {
		places = append(places, filepath.Join(filepath.Dir(self), Prefix+scheme))
	}
	for _, p := range places {
		if path, err := exec.LookPath(p); err == nil {
			return path
		}
	}
	return ""
}

// probeKind returns the kind of site that the program's greeting announces. A program that fails is assumed
// to be a shell, and the login reports its error later.
func (b Backend) probeKind() gat.Kind {
	l, err := b.start(context.Background())
	if err != nil {
		return gat.Kind{}
	}
	defer l.Close()
	g, err := l.greeting(context.Background(), defaultStartTimeout)
	if err != nil || slices.Contains(g.Can, canRun) {
		return gat.Kind{}
	}
	if slices.Contains(g.Can, canHosts) {
		return gat.Kind{MakesHosts: true}
	}
	return gat.Kind{Queue: b.Scheme, NoShell: true}
}

// Kind returns the kind of site that [Find] determined.
func (b Backend) Kind() gat.Kind { return b.kind }

// Support lists the resources that the protocol carries. The program refuses those that it cannot provide.
func (b Backend) Support() gat.Support {
	return gat.Support{
		Title: b.Scheme,
		Fields: []gat.Field{
			gat.FieldNodes, gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldWalltime, gat.FieldQueue,
			gat.FieldAccount, gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative, gat.FieldWarning,
		},
		Ignored: []gat.Field{gat.FieldDisk, gat.FieldMinWalltime},
	}
}

// Schemes returns the one scheme.
func (b Backend) Schemes() []string { return []string{b.Scheme} }

// Check accepts every URL. The program interprets the URL and reports any problem at login.
func (b Backend) Check(*url.URL) error { return nil }

// Open starts the program and has it log in.
func (b Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	l, err := b.start(ctx)
	if err != nil {
		return nil, shell.Classified(gat.OpLogIn, "", err)
	}

	g, err := l.greeting(ctx, cmp.Or(b.Start, defaultStartTimeout))
	if err == nil {
		err = l.open(ctx, t)
	}
	if err != nil {
		l.Close()
		return nil, err
	}

	run := slices.Contains(g.Can, canRun)
	move := slices.Contains(g.Can, canFiles)
	switch {
	case !run && slices.Contains(g.Can, canHosts):
		return cloud{l}, nil
	case run && move:
		return struct {
			*login
			runner
			files
		}{l, runner{l}, files{l}}, nil
	case run:
		return struct {
			*login
			runner
		}{l, runner{l}}, nil
	case move:
		return struct {
			*login
			files
		}{l, files{l}}, nil
	}
	return l, nil
}

// open asks the program to log in, and passes its questions on to the user.
func (l *login) open(ctx context.Context, t gat.Target) error {
	const op = "log in"
	c, err := l.begin(ctx, op)
	if err != nil {
		return err
	}

	q := request{Do: "open", Site: t.Site, URL: t.URL.String()}
	for range maxQuestions {
		a, err := l.exchange(ctx, c, q, 0)
		if err != nil || a.Ask == "" {
			return err
		}

		question := shell.Printable(a.Ask)
		if t.Ask == nil {
			return &gat.Error{Class: gat.Denied, Op: op, Err: fmt.Errorf("the plugin asks %q, but there is no terminal to prompt on", question)}
		}
		if t.Prompted != nil {
			t.Prompted(ctx)
		}

		reply, err := t.Ask(ctx, t.Site, question, a.Secret)
		if _, classified := errors.AsType[*gat.Error](err); classified {
			return err
		}
		if err != nil {
			return &gat.Error{Class: gat.Denied, Op: op, Err: err}
		}
		q = request{Answer: reply}
	}

	return &gat.Error{Class: gat.Denied, Op: op, Err: fmt.Errorf("%s did not log in after %d prompts", l.name, maxQuestions)}
}

var _ gat.Backend = Backend{}
