package command_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// nasty is a value that would run commands if a shell parsed it as code.
const nasty = "a  b'\"$(touch bad)`touch bad`;touch bad;\\ *\n#{}"

// A value is never parsed as shell code, in any quoting context.
func TestSeparate(t *testing.T) {
	skip.UnlessShell(t)
	for _, tt := range []struct{ line, want string }{
		{`printf %s {}`, nasty},
		{`printf %s "{}"`, nasty},
		{`printf %s '{}'`, nasty},
		{`printf %s "x{}"'y{}'z{}`, "x" + nasty + "y" + nasty + "z" + nasty},
		{`printf %s "$(printf %s {})."`, nasty + "."},
		{`printf %s "$(printf %s "{}")."`, nasty + "."},
		{"printf %s \"`printf %s {}`.\"", nasty + "."},
		{"x={}; printf %s \"$x\" # {}", nasty},
		{`x=; printf %s "${x:-{}}"`, nasty},
		{"cat <<END\n{}\nEND", nasty + "\n"},
		{`printf %s {} > {n}.txt; cat 7.txt`, nasty},
		{`printf %s $(({n} * 6)) ${n}`, "42"},
		{`printf '%s' '{print}' "${HOME+h}"`, "{print}h"},
		{`set -- {n} {n}; printf %s "$#$1$2"`, "277"},
	} {
		for _, shell := range []string{"sh", "bash", "dash"} {
			program, err := exec.LookPath(shell)
			if err != nil {
				continue
			}
			c, err := command.Read("", []string{shell, "-c", tt.line})
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Separate(isPlaceholder, true); err != nil {
				t.Errorf("%s: %v", tt.line, err)
				continue
			}
			args := slices.Clone(c.Args)
			for i, a := range args {
				args[i] = map[string]string{"{}": nasty, "{n}": "7", "{n}.txt": "7.txt"}[a]
				if args[i] == "" {
					args[i] = a
				}
			}
			cmd := exec.Command(program, args...)
			cmd.Dir = t.TempDir()
			out, err := cmd.CombinedOutput()
			if _, bad := os.Stat(filepath.Join(cmd.Dir, "bad")); err != nil || string(out) != tt.want || bad == nil {
				t.Errorf("%s: %s, as %q: got %q, %v, want %q", shell, tt.line, args, out, err, tt.want)
			}
		}
	}
}

// subscript is a value that also runs a command if bash evaluates it as arithmetic.
const subscript = "a[$(touch bad)]"

// runWithValue runs a command with a value for {}, and returns its output. The test fails if the value runs as code.
func runWithValue(t *testing.T, value string, words ...string) (string, error) {
	t.Helper()
	skip.UnlessShell(t)
	c, err := command.Read("", words)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Separate(isPlaceholder, true); err != nil {
		return "", err
	}
	for i, a := range c.Args {
		c.Args[i] = strings.ReplaceAll(a, "{}", value)
	}

	cmd := exec.Command(c.App, c.Args...)
	cmd.Dir = t.TempDir()
	out, err := cmd.Output()
	if _, err := os.Stat(filepath.Join(cmd.Dir, "bad")); err == nil {
		t.Errorf("%q ran the value %q", words, value)
	}
	return strings.TrimSpace(string(out)), err
}

func TestSeparateAfterOptions(t *testing.T) {
	for _, start := range []string{
		"bash -euo pipefail -c", "bash -c --", "bash -c -", "bash -c -e", "bash -co pipefail", "bash -c -o pipefail --",
		"bash -oO pipefail extglob -c", "bash --norc --rcfile x +o posix -c", "bash -norc -c", "env A=1 bash -eo pipefail -c",
		"dash -eo nounset -c", "dash -c -e --", "dash +c", "busybox sh -c",
	} {
		words := append(strings.Fields(start), "echo {}")
		if _, err := exec.LookPath(words[0]); err != nil {
			continue
		}
		if got, err := runWithValue(t, subscript, words...); err != nil || got != subscript {
			t.Errorf("%q: got %q, %v, want %q", words, got, err, subscript)
		}
	}
}

// A value in arithmetic must be a number.
func TestSeparateArithmetic(t *testing.T) {
	for _, line := range []string{
		`echo $(({}))`, `echo $[{}]`, `(({} > 1)) && echo 2`, `[[ {} -gt 1 ]] && echo 2`, `[[ a && 2 -eq '{}' ]] && echo 2`,
		`for ((i=0; i<{}; i++)); do :; done; echo $i`, `let x={}; echo $x`, `let 'x = {}'; echo $x`,
		`x=012; echo ${x:{}}`, `x=012; echo "${x:2:{}}"`, `x=(0 1 2); echo ${x[{}]}`, `x[{}]=a; echo ${!x[@]}`, `x=([{}]=a); echo ${!x[@]}`,
		`declare -i x={}; echo $x`, `typeset -i x=0; x+={}; echo $x`, `x={}; y="$x"; echo $((y))`, `for x in {}; do echo $(($x)); done`,
		`RANDOM={}; echo 2`, `n={}; while ((n > 2)); do n=$((n - 1)); done; echo $n`, `n=1; true && n={}; echo $((n))`,
		`echo $((${x:-{}}))`, "cat <<END\n$(({}))\nEND",
	} {
		if got, err := runWithValue(t, "2", "bash", "-c", line); err != nil || got != "2" {
			t.Errorf("%s: got %q, %v, want 2", line, got, err)
		}
		if _, err := runWithValue(t, subscript, "bash", "-c", line); err == nil {
			t.Errorf("%s accepted %q", line, subscript)
		}
	}

	for _, line := range []string{
		`[[ {} == a* ]]`, `[[ $(echo {} | wc -l) -eq 1 ]]`, `x={}; echo $((${#x}))`, `x={}; x=1; echo $((x))`,
		`[ {} -gt 1 ] || true`,
	} {
		if _, err := runWithValue(t, subscript, "bash", "-c", line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestSeparateDuplication(t *testing.T) {
	if _, err := runWithValue(t, subscript, "bash", "-c", "echo >& {}.log"); err == nil {
		t.Error("a placeholder after >& was accepted")
	}
}

// Bash would leave a range with a variable as text, so a placeholder in a range is refused.
func TestSeparateRange(t *testing.T) {
	for line, refused := range map[string]bool{
		`echo {1..{n}}`:         true,
		`echo a{{}..9}.txt`:     true,
		`echo {1..3}{0..9..{}}`: true,
		`echo $(ls {1..{n}0})`:  true,
		`echo {1..3}{n}`:        false,
		`echo "{1..{n}}"`:       false,
		`echo {a,../{n}}`:       false,
		`echo $(seq 1 {n})`:     false,
	} {
		c, err := command.Read("", []string{line})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Separate(isPlaceholder, true); (err != nil) != refused {
			t.Errorf("%s: got %v, want an error: %t", line, err, refused)
		}
	}
}

func isPlaceholder(name string) bool { return name == "" || name == "n" }

// A task's command is displayed with its values substituted, although the shell reads them from variables.
func TestSeparateText(t *testing.T) {
	for _, tt := range []struct {
		words  []string
		values []string
		want   string // "!" if Separate must fail
	}{
		{[]string{"./sim {} > '{}'.txt"}, []string{"7"}, "./sim 7 > 7.txt"},
		{[]string{"./sim {n} {}"}, []string{"3", "a b"}, "./sim 3 'a b'"},
		{[]string{"gzip -k"}, []string{"a.fq"}, "gzip -k a.fq"},
		{[]string{"echo $(({n} + 1))"}, []string{"3"}, "echo $((3 + 1))"},
		{[]string{"bash", "-ec", "echo {} $1", "x", "y"}, []string{"v"}, "bash -ec 'echo v $1' x y"},
		{[]string{"nice", "sh", "-c", "echo {}"}, []string{"v"}, "nice sh -c 'echo v' sh"},
		{[]string{"echo", "sh", "-c", "echo {}"}, nil, "echo sh -c 'echo {}'"},
		{[]string{"cat <<'END'\n{}\nEND"}, nil, "!"},
	} {
		c, err := command.Read("", tt.words)
		if err != nil {
			t.Fatal(err)
		}
		err = c.Separate(isPlaceholder, true)
		if tt.want == "!" {
			golden.Check(t, fmt.Sprintf("%q", tt.words), err)
			continue
		}
		argv := append([]string{c.App}, c.Args...)
		for i, a := range argv {
			if (a == "{}" || a == "{n}") && len(tt.values) > 0 {
				argv[i] = tt.values[0]
				tt.values = tt.values[1:]
			} else if a == "{}.txt" { // the whole path becomes one argument
				argv[i] = argv[i-1] + ".txt"
			}
		}
		if got := command.Text(argv); err != nil || got != tt.want {
			t.Errorf("%q: got %s, %v, want %s", tt.words, got, err, tt.want)
		}
	}
}

// Arguments that may name files can be replaced, including those inside a shell command line.
func TestPaths(t *testing.T) {
	for _, tt := range []struct {
		words []string
		want  string
	}{
		{[]string{"cat", "/data/x", "data"}, "cat '[/data/x]' '[data]'"},
		{[]string{`cat /data/x "b c" | tr a b > $(echo o) >/out`}, `cat '[/data/x]' '[b c]' | tr '[a]' '[b]' > $(echo '[o]') >'[/out]'`},
		{[]string{`x=/a; /bin/ls "$x/b" it\'s`}, `x='[/a]'; '[/bin/ls]' "$x/b" '[it'\''s]'`},
	} {
		c, err := command.Read("", tt.words)
		if err != nil {
			t.Fatal(err)
		}
		c.Paths(func(word string) string { return "[" + word + "]" })
		got := command.Text(append([]string{c.App}, c.Args...))
		if len(tt.words) == 1 {
			got = c.Args[1]
		}
		if got != tt.want {
			t.Errorf("%q: got %s, want %s", tt.words, got, tt.want)
		}
	}
}

// A line needs bash if sh would run it differently.
func TestShellOfLine(t *testing.T) {
	for shell, lines := range map[string][]string{
		"sh": {`a | b >c 2>&1`, `echo {} {n} '{1..3}' "{a,b}" ${A:-b}`, `. ./vars; export A=1`, `awk '{print $1,$2}'`, `[ a = b ]`},
		"bash": {
			`echo {1..3}`, `cp a{,.old} b`, `source vars`, `[[ a < b ]]`, `((n > 1))`, `a &>log`, `echo $'a'`, `echo "$RANDOM"`, `echo -e a`,
			`set -euo pipefail; a`, `[ a == b ]`, `a=1; a+=2`, `declare -i a`, `cat <(a)`, `conda activate lab && a`,
		},
	} {
		for _, line := range lines {
			c, err := command.Read("", []string{line})
			if err != nil || c.App != shell || !c.IsLine() {
				t.Errorf("%s: got %+v, %v; want a line for %s", line, c, err, shell)
			}
		}
	}
}
