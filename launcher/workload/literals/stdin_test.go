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
	py := func(args, text string) program { return program{"python3 a.py" + args, "a.py=" + text} }

	for want, programs := range map[literals.StdinUse][]program{
		literals.IgnoresStdin: {
			{"hostname", ""}, {"wc -l f", "f=1"}, {"grep -e a f", ""}, {"grep -r a", ""}, {"sort --version", ""}, {"sim -o -", ""},
			{"timeout 5 sleep 1", ""}, {"gzip -V", ""}, py("", "input = open('f').readline\ninput()"), {"awk -f p", "p=# sum\nfunction f() { }\nBEGIN { print 1 }"},
			shell("f() { cat; }; [ -n \"$1\" ] && cat"), {"sh a.sh f", `a.sh=cat "$@"`},
			py("", "def f(stdin: str): pass\nf('')"), py(" f", "for x in fileinput.input(): pass"),
			{"grep -ea f", ""}, {"grep --regexp=a f", ""}, {"grep --recursive a", ""}, {"sed -es/a/b/ f", ""}, {"awk -fp f", ""},
			{"xargs -a f echo", ""}, {"shuf --input-range=1-3", ""}, {"jq --null-input 1", ""},
			shell("awk 'BEGIN { for (;;) { if (x) { exit } } }'"), shell("while read -ru3 x; do :; done"),
			shell("cat <f; cat <<E\nE\ncat $f; sort &"), shell("while read x; do cat; done <f"), shell("exec <f; cat"),
			shell("awk 'BEGIN { print 1 }'; sim > >(gzip)"),
			py("", "from keras import Input\nx = Input(shape=(3,))"), {"wc --files0-from=f", ""},
			{"Rscript a.R", "a.R=readLines(con = 'f')"}, {"Rscript a.R", "a.R=readline(prompt = 'next')"},
			py("", "f = open('x')\nf.readline()\nf.readlines()"),
			py("", "print('sys.stdin', sys.stdin.isatty())  # input()\nPopen(c, stdin=PIPE).stdin.write(x); m.input(1)"),
		},
		literals.MayReadStdin: {
			{"sim -", ""},
			shell("if f; then read x; fi"), shell("f && cat"), shell("if f; then exit; fi; cat"),
			shell(". ./b.sh; cat|b.sh=)("),
			py(" f", "f = open(argv[1]) if argv[1:] else sys.stdin\nf.read()"),
			py("", "if exists(f):\n  input('sure?')"), py("", "import b|b.py=def f():\n  sys.stdin.read()"),
			py("", "def unused():\n  sys.stdin.read()"), py("", "if f():\n  sys.stdin.read()"),
			py("", "def main():\n  if f(): return\n  sys.stdin.read()\nmain()"), py("", "run(['ls'], stdin=sys.stdin)"),
			py("", "sys.stdin = open('f')\nsys.stdin.read()"), {"perl a.pl", "a.pl=while (<STDIN>) {}"},
		},
		literals.ReadsSomeStdin: {
			{"grep -q a", ""}, {"sed 2q", ""}, {"head -n 2", ""}, shell("read x"), py("", "n = int(input())"), {"julia a.jl", "a.jl=readline()"},
			py("", "for x in sys.stdin:\n  if x: break"), py("", "sys.stdin.read(1)"),
		},
		literals.ReadsAllStdin: {
			{"wc -l", ""}, {"sort -k 2 -t,", ""}, {"grep -c a", ""}, {"awk -F , {print}", ""}, {"cat f -", ""}, {"tr a b", ""}, {"python3", ""},
			{"grep -eerror", ""}, {"sed --expression p", ""}, {"xargs ls -a", ""}, {"xargs -n 1 ls -a", ""},
			shell("awk 'BEGIN { n = 1 } { print n }'"), shell("awk 'BEGIN { print \"{\" } { print \"}\" }'"),
			{"env A=1 nice sed -e p", ""}, {"perl -ne print", ""}, {"sh -c sort|head", ""}, {"./f", "f=#!/bin/sh\ncat"},
			shell("n=$(wc -l)"), shell("cd d && python3 a.py|d/a.py=sys.stdin.read()"), shell("while read x; do :; done"),
			py(" 5", "def count():\n  return sum(1 for x in sys.stdin)\nif __name__ == '__main__':\n  print(count())"),
			py("", "f = open(argv[1]) if argv[1:] else sys.stdin\njson.load(f)"), py("", "for x in fileinput.input(): pass"),
			shell(`cat "$@"`), shell(`while read x; do :; done <"${1:-/dev/stdin}"`), shell("f() { sort; }; f"),
			py("", "for i, x in enumerate(sys.stdin):\n  if x: continue"), py("", "print(sum(map(int, sys.stdin)))"),
			{"Rscript a.R", "a.R=readLines(file('stdin'))"}, {"node a.js", "a.js=fs.readFileSync(0)"},
			{"julia a.jl", "a.jl=x = readlines()"}, py("", "sys.stdin.readlines()"),
		},
	} {
		for _, p := range programs {
			if found, _ := find(t, p.command, p.files); found.Stdin != want {
				t.Errorf("%s with %q: got %d, want %d", p.command, p.files, found.Stdin, want)
			}
		}
	}
}
