package gattest

import (
	"io"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
)

// Refused checks that a login fails with an error of the given class whose message contains each string in
// says. It returns the error.
func Refused(t testing.TB, b gat.Backend, to gat.Target, class gat.Class, want ...string) error {
	t.Helper()
	l, err := b.Open(t.Context(), to)
	if err == nil {
		l.Close()
		t.Fatalf("log in to %s: no error", to.URL)
	}
	if got := gat.ClassOf(err); got != class {
		t.Errorf("class %v, want %v: %v", got, class, err)
	}
	for _, s := range want {
		if !strings.Contains(err.Error(), s) {
			t.Errorf("the error does not contain %q:\n%v", s, err)
		}
	}
	return err
}

// Output runs a command without input, and returns its standard output, standard error and exit status.
func Output(t testing.TB, l gat.Login, argv ...string) (out, errs string, code int) {
	t.Helper()
	p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: argv})
	if err != nil {
		t.Fatalf("run %q: %v", argv, err)
	}
	defer p.Close()
	p.Stdin().Close()
	text := make(chan []byte, 1)
	go func() { // ends with the process
		b, _ := io.ReadAll(p.Stderr())
		text <- b
	}()
	b, err := io.ReadAll(p.Stdout())
	if err != nil {
		t.Fatal(err)
	}
	if code, err = p.Wait(); err != nil {
		t.Fatalf("run %q: %v", argv, err)
	}
	return string(b), string(<-text), code
}
