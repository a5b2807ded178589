package command

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestLinePlaceholder(t *testing.T) {
	for command, want := range map[string]bool{ // arguments are separated by "|"
		"{c}":                    true,
		"eval|{c}":               true,
		`eval "{c}"`:             true,
		"timeout|9|bash|-ec|{c}": true,
		"sh|-c|eval {c}":         true,
		"{c}|x":                  false,
		"echo {c}":               false,
		`sh|-c|"{c}"`:            false,
		"sh|-c|echo $0|{c}":      false,
		"python3|-c|{c}":         false,
	} {
		if name, _, ok := LinePlaceholder(strings.Split(command, "|")); ok != want || (ok && name != "c") {
			t.Errorf("%s: got %q and %v, want %v", command, name, ok, want)
		}
	}
}

// Every line of a long list counts, even after one that is not valid.
func TestUseLines(t *testing.T) {
	lines := []string{"# comment", "echo 'open"}
	for i := range 2 * maxSamples {
		lines = append(lines, "echo "+strconv.Itoa(i))
	}
	const last = "[[ -e in ]] && Rscript fit.R"

	c, err := Read(t.TempDir(), []string{"eval {}"})
	if err != nil {
		t.Fatal(err)
	}
	c.UseLines("{}", append(lines, last), false)
	if programs := c.Calls().Programs(); !slices.Contains(programs, "fit.R") || !c.MayReadDirectory() || c.App != "bash" {
		t.Errorf("got the programs %q, Reads = %v and the shell %s, want fit.R, true and bash", programs, c.MayReadDirectory(), c.App)
	}

	c.Paths(strings.NewReplacer("fit.R", "new.R").Replace)
	if got, want := c.Lines[last], "[[ -e in ]] && Rscript 'new.R'"; got != want {
		t.Errorf("got the line %q, want %q", got, want)
	}
}

// A basic line is parsed only as bash, so sh must find the same words in it.
func TestBasicLines(t *testing.T) {
	for line, want := range map[string]bool{
		`A=1 ./a "$x" '${y}' *.c <in | b 2>&1 >>out && c`: true,
		"cat <<END\n${x}\nEND":                            true,
		"time ./a":                                        false,
		"export A=b/c":                                    false,
		"a |& b":                                          false,
		"a &> b":                                          false,
		"a <<< b":                                         false,
		"a {fd}> b":                                       false,
		"a ${x/y/z}":                                      false,
		"a=(b)":                                           false,
		"a {1,2}":                                         false,
		`a $"b"`:                                          false,
	} {
		parsed, err := parseLine(line)
		if err != nil || parsed.basic != want {
			t.Fatalf("%s: got %v and the error %v, want %v", line, parsed.basic, err, want)
		}
		if !want {
			continue
		}
		if asSh, err := parse("sh", line); err != nil || !slices.Equal(pathWords(asSh), pathWords(parsed.File)) {
			t.Errorf("%s: sh finds other words, or the error %v", line, err)
		}
	}
}
