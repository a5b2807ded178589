package literals_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
)

func TestFind(t *testing.T) {
	skip.UnlessShell(t)
	for _, c := range []struct {
		command, files string // see find
		want, not      string
	}{
		{
			command: "sh a.sh",
			files: "a.sh=# cat no1\necho no2 >no3; echo $(cat y1)\n. ./b.sh; tar --exclude no4 --exclude=no5 -c .; cat $HOME/no6 ~/no7\ncat <<E\nno8\nE|" +
				`b.sh=K=y2 prog --in=y3 <y4; for f in y5; do :; done; . "$DIR/y6" "${X:-y7}" y8.$STAGE|unused.sh=cat no9`,
			want: "y1 y2 y3 y4 y5 y6 y7 y8.* b.sh",
			not:  "no1 no2 no3 no4 no5 no6 no7 no8 no9",
		},
		{
			command: "python3 main.py data.py",
			files: "main.py='''Reads 'no1'.'''\nimport os, a as b  # 'no2'\nfrom pkg import (\n  x,\n  sub)\nprint('see no3'); open(f'{d}/y1')|" +
				"a.py=open(root + '/y2')|pkg/__init__.py=P = \"y3\"|pkg/sub.py=from .deep import f|pkg/deep.py=open('y4'); load_dotenv()|" +
				"pkg/other.py=open('no4')|data.py=open('no5')",
			want: "y1 y2 y3 y4 .env",
			not:  "no1 no2 no3 no4 no5",
		},
		{command: "python3 main.py", files: "main.py=from dotenv import load_dotenv\nload_dotenv('y1')", want: "y1", not: ".env"},
		{command: "timeout 5 python3 -m pkg", files: "src/pkg/__main__.py=open('y1')", want: "y1"},
		{command: "python3 a.py", files: "a.py=import b|b.py=open('y1')\nif __name__ == '__main__':\n  open('no1')", want: "y1 b.py", not: "no1"},
		{command: "python3 a.py", files: "a.py=os.system(f'source y1 && bash b.sh'); print('source no1')|b.sh=cat y2", want: "y1 y2", not: "no1"},
		{command: "python3 a.py", files: "a.py=skip('.git', 'no1'); glob(join('y1', '*.yaml'))", want: "y1/*.yaml", not: "no1"},
		{command: "snakemake", files: "Snakefile=rule a:\n  shell:\n    \"\"\"\n    source y1\n    \"\"\"", want: "y1"},
		{command: "npm start", files: `package.json={"scripts": {"start": "node -r dotenv/config a.js", "deploy": "cat no1"}}`, want: ".env", not: "no1"},
		{command: "sim --phase R", not: ".Renviron"},
		{command: "python3 -c open('y1')", want: "y1"},
		{command: "./tool", files: "tool=#!/usr/bin/env python3\nopen('y1')", want: "y1"},
		{command: "sh a.sh", files: "a.sh=wc -l c.py; uv run --with x python b.py|b.py=open('y1')|c.py=open('no1')", want: "y1", not: "no1"},
		{command: "Rscript a.R", files: "a.R=source('R/b.R')|R/b.R=read.csv(\"y1\") # 'no1'", want: "y1 .Renviron", not: "no1"},
		{command: "Rscript --vanilla a.R", files: "a.R=", not: ".Renviron"},
		{command: "node a.js", files: "a.js=// 'no1'\n/* 'no2' */ require('./b')|b.js=require('dotenv').config(); read(`${dir}/y1`)", want: "y1 .env", not: "no1 no2"},
		{command: "make", files: "Makefile=-include y1\nall:\n\tprog y2\ndeploy:\n\tssh -i no1 host|y1=A=1", want: "y1 y2", not: "no1"},
		{command: "sh a.sh", files: "a.sh=. ./.env|.env=TOKEN=no1", want: ".env", not: "no1"},
	} {
		found, dir := find(t, c.command, c.files)
		for list, want := range map[string]bool{c.want: true, c.not: false} {
			for name := range strings.FieldsSeq(list) {
				_, isName := found.Names[name]
				_, isFile := found.Files[filepath.Join(dir, name)]
				if got := isName || isFile; got != want {
					t.Errorf("%s with %q: found %s: %v, want %v", c.command, c.files, name, got, want)
				}
			}
		}
	}
}

func TestFindVariables(t *testing.T) {
	skip.UnlessShell(t)
	for _, c := range []struct{ command, files string }{ // each takes A and B from its caller, and no others
		{"python3 a.py", "a.py=import os, b\nos.environ.get('A', 'NO')  # os.getenv('NO')\nprint('NO')|b.py=if 'B' in os.environ: pass|c.py=os.getenv('NO')"},
		{"python3 a.py", "a.py=os.environ['NO'] = os.environ['A']\nif os.environ[\"B\"] == 'x': os.getenv('NO')"},
		{"Rscript a.R", "a.R=Sys.getenv('A'); Sys.getenv(\"B\", unset = 'NO')"},
		{"julia a.jl", `a.jl=get(ENV, "A", "NO"); ENV["B"]; MY_ENV["NO"]`},
		{"node a.js", "a.js=process.env.A; process.env['B']; process.env.NO = 1 // process.env.NO2"},
		{"perl a.pl", "a.pl=print $ENV{A}, $ENV{'B'};"},
		{"sh a.sh", "a.sh=A=${A:-1}; export NO=1; echo $NO; python3 b.py # $NO2|b.py=os.getenv('NO'); os.getenv('A'); os.getenv('B')"},
		{"bash a.sh", "a.sh=. ./c.sh; for ((i=0; i<A; i++)); do env NO2=$B sh b.sh; done|b.sh=echo $NO $NO2|c.sh=NO=1; i=0"},
		{"sh -c $A$B", ""},
		{"sh a.sh", "a.sh=printenv A; perl -le 'print $ENV{B}'"},
	} {
		found, _ := find(t, c.command, c.files)
		maps.DeleteFunc(found.Variables, func(name, _ string) bool { return found.Assigned[name] })
		if got := slices.Sorted(maps.Keys(found.Variables)); !slices.Equal(got, []string{"A", "B"}) {
			t.Errorf("%s with %q: found the variables %q", c.command, c.files, got)
		}
	}
}

func TestFindAppended(t *testing.T) {
	skip.UnlessShell(t)
	for _, c := range []struct{ command, files string }{ // each finds a.log and b*.csv, and no others
		{"sh a.sh", "a.sh=echo 1 >>out/a.log; echo 2 &>>b$N.csv; echo head >no1; echo row >>no1; echo >>$NO2 # >>no3"},
		{"python3 a.py", "a.py=Path('a.log').open('a'); d.to_csv(f'b{n}.csv', mode='a'); open('no1', 'w'); open('no1', 'ab'); f('no2', 1, 'a')"},
		{"sh a.sh", "a.sh=tee -a a.log >>b$N.csv; rm -f no1; cp x no2; echo >>no1 >>no2 >>$1.txt >>no$1.log; echo >no3.log"},
		{"sh -c :>>a.log;:>>b$N.csv", ""},
	} {
		found, _ := find(t, c.command, c.files)
		if !slices.Equal(found.Appended, []string{"a.log", "b*.csv"}) {
			t.Errorf("%s with %q: found %q", c.command, c.files, found.Appended)
		}
	}
}

// find searches a command in a new directory. The files are NAME=TEXT, separated by "|".
func find(t *testing.T, line, files string, adjust ...func(*literals.Program)) (found literals.Paths, dir string) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	tree := fstest.MapFS{}
	for file := range strings.SplitSeq(files, "|") {
		if name, text, ok := strings.Cut(file, "="); ok {
			tree[name] = &fstest.MapFile{Data: []byte(text + "\n"), Mode: 0o755}
		}
	}
	must(t, os.CopyFS(dir, tree))

	cmd, err := command.Read(dir, strings.Fields(line))
	must(t, err)
	program := literals.Program{
		Calls:   cmd.CallsIn(dir),
		Line:    cmd.ShellLine(),
		Scripts: cmd.ScriptsIn(dir).Run,
		Root:    dir,
		MayRead: func(string) bool { return true },
	}
	for _, change := range adjust {
		change(&program)
	}
	return literals.Find(program), dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
