package shell

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// maxScript is the maximum size of a script in bytes. Operating systems do not accept longer argument
// lists.
const maxScript = 2 << 20

// Exec returns the command that a server must execute to run a script of n bytes, which follows on
// standard input. Only the number varies, and the command means the same in sh, bash, zsh, csh, tcsh and
// fish. It reads no byte beyond the script, because the rest is the input of the user's command. A dd
// without iflag=fullblock must therefore read one byte at a time.
func Exec(n int) string {
	return fmt.Sprintf(`exec /bin/sh -c 'eval "$(dd iflag=fullblock bs=%[1]d count=1 2>/dev/null || dd bs=1 count=%[1]d 2>/dev/null)"'`, n)
}

// A nonce marks where a command's own output begins. The script contains it in two separate halves, so
// that a shell that echoes its input (set -v, set -x) cannot print it by accident.
type nonce string

func newNonce() nonce { return nonce(rand.Text()) }

// frame returns the commands that print the nonce on both streams. On standard output, word follows the
// nonce.
func (n nonce) frame(word string) string {
	a := n[:len(n)/2]
	b := n[len(n)/2:]
	return fmt.Sprintf("printf '%%s%%s %%s\\n' %s %s %s; printf '%%s%%s\\n' %s %s >&2", a, b, word, a, b)
}

// prologue turns off the shell's echo and closes copies of the standard streams that a login shell leaves
// open, as BSD csh does. A background job would inherit those copies, and the server would wait for the
// job to close them.
const prologue = "{ set +vx; } 2>/dev/null\nexec 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- 9>&-\n"

// render returns the script that changes to dir, prints the frames and runs body. If cd fails, the word
// after the nonce is "-" and the shell's error message follows on standard error.
func (n nonce) render(dir, body string) (string, error) {
	var b strings.Builder
	b.WriteString(prologue)
	if dir != "" {
		if !strings.HasPrefix(dir, "/") {
			dir = "./" + dir // so that cd neither reads an option nor searches CDPATH
		}
		fmt.Fprintf(&b, "cd %s >/dev/null 2>&1 || { %s; cd %s >/dev/null; exit 126; }\n", shellquote.Word(dir), n.frame("-"), shellquote.Word(dir))
	}

	b.WriteString(n.frame(`"$$"`))
	b.WriteByte('\n')
	b.WriteString(body)
	b.WriteByte('\n')

	s := b.String()
	if strings.IndexByte(s, 0) >= 0 {
		return "", Problem(gat.Invalid, "", errors.New("a NUL byte cannot be passed to a command"))
	}
	if len(s) > maxScript {
		return "", Problem(gat.Invalid, "pass large data as a file or on standard input", fmt.Errorf("the arguments and environment are too long: %d bytes", len(s)))
	}
	return s, nil
}

// commandLine returns a validated command as a quoted command line that can follow exec.
func commandLine(argv, env []string) string {
	dash := strings.HasPrefix(argv[0], "-")
	for _, kv := range env {
		dash = dash || strings.HasPrefix(kv, "-")
	}
	if len(env) == 0 && !dash {
		return shellquote.Join(argv)
	}

	// Unlike export, env(1) also accepts names that are not valid shell identifiers.
	w := "env "
	if dash {
		w += "-- "
	}
	if len(env) > 0 {
		w += shellquote.Join(env) + " "
	}
	if strings.Contains(argv[0], "=") { // env would take it for a variable
		w += `sh -c 'exec "$@"' sh `
	}
	return w + shellquote.Join(argv)
}
