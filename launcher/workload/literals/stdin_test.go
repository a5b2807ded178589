package literals_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
)

func TestFindStdin(t *testing.T) {
	skip.UnlessShell(t)
	type program struct{ command, files string } // see find
	shell := func(text string) program { return program{"sh a.sh", "a.sh=" + text} }
	python := func(args, text string) program { return program{"python3 a.py" + args, "a.py=" + text} }

	for want, programs := range map[literals.StdinUse][]program{
		literals.IgnoresStdin: {
			{"hostname", ""}, {"wc -l f", "f=1"}, {"grep -e a f", ""}, {"grep -r a", ""}, {"sort --version", ""}, {"sim -o -", ""},
			{"timeout 5 sleep 1", ""},
			{"grep -ea f", ""}, {"grep --regexp=a f", ""}, {"grep --recursive a", ""}, {"sed -es/a/b/ f", ""}, {"awk -fp f", ""},
			{"xargs -a f echo", ""}, {"shuf --input-range=1-3", ""}, {"jq --null-input 1", ""},
			shell("awk 'BEGIN { for (;;) { if (x) { exit } } }'"), shell("while read -ru3 x; do :; done"),
			shell("cat <f; cat <<E\nE\ncat $1; sort &"), shell("while read x; do cat; done <f"), shell("exec <f; cat"),
			shell("awk 'BEGIN { print 1 }'; sim > >(gzip)"),
			python("", "f = open('x')\nf.readline()\nf.readlines()"),
			python("", "print('sys.stdin', sys.stdin.isatty())  # input()\nPopen(c, stdin=PIPE).stdin.write(x); m.input(1)"),
		},
		literals.MayReadStdin: {
			{"sim -", ""},
			shell(`cat "$@"`), shell("if [ $1 ]; then read x; fi"), shell("[ $1 ] && cat"), shell(`while read x; do :; done <"${1:-/dev/stdin}"`),
			python(" f", "f = open(argv[1]) if argv[1:] else sys.stdin"), python(" f", "for x in fileinput.input(): pass"),
			python("", "if exists(f):\n  input('sure?')"), python("", "import b|b.py=def f():\n  sys.stdin.read()"),
		},
		literals.ReadsSomeStdin: {{"head -n 2", ""}, shell("read x"), python("", "n = int(input())"), {"julia a.jl", "a.jl=readline()"}},
		literals.ReadsAllStdin: {
			{"wc -l", ""}, {"sort -k 2 -t,", ""}, {"grep -c a", ""}, {"awk -F , {print}", ""}, {"cat f -", ""}, {"tr a b", ""}, {"python3", ""},
			{"grep -eerror", ""}, {"sed --expression p", ""}, {"xargs ls -a", ""}, {"xargs -n 1 ls -a", ""},
			shell("awk 'BEGIN { n = 1 } { print n }'"), shell("awk 'BEGIN { print \"{\" } { print \"}\" }'"),
			{"env A=1 nice sed -e p", ""}, {"perl -ne print", ""}, {"sh -c sort|head", ""}, {"./f", "f=#!/bin/sh\ncat"},
			shell("n=$(wc -l)"), shell("cd d && python3 a.py|a.py=sys.stdin.read()"), shell("while read x; do :; done"),
			python(" 5", "def main():\n  for x in sys.stdin: pass"), python("", "f = open(argv[1]) if argv[1:] else sys.stdin"),
			{"Rscript a.R", "a.R=readLines(file('stdin'))"}, {"node a.js", "a.js=fs.readFileSync(0)"},
			{"julia a.jl", "a.jl=x = readlines()"}, python("", "sys.stdin.readlines()"),
		},
	} {
		for _, p := range programs {
			if found, _ := find(t, p.command, p.files); found.Stdin != want {
				t.Errorf("%s with %q: got %d, want %d", p.command, p.files, found.Stdin, want)
			}
		}
	}
}
