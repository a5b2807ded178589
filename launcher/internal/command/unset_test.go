package command_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// presenceByName says that U and V are unset, and that S is set.
func presenceByName(name string) command.Presence {
	return map[string]command.Presence{"U": command.Unset, "V": command.Unset, "S": command.Set}[name]
}

// describeReads returns the distinct reads as text. A name is followed by "/" in a path, by ">" if it is printed, by
// "?" if it is conditional, and by "=" if it may be assigned.
func describeReads(reads []command.UnsetRead) string {
	var list []string
	for _, r := range reads {
		text := r.Name + map[command.Use]string{command.InPath: "/", command.Printed: ">"}[r.Use]
		if r.Conditional {
			text += "?"
		}
		if r.MayBeAssigned {
			text += "="
		}
		list = append(list, text)
	}
	return strings.Join(slices.Compact(list), " ")
}

func TestUnsetReads(t *testing.T) {
	skip.UnlessShell(t)
	dir := t.TempDir()
	t.Setenv("HOME", dir)
	t.Setenv("USERPROFILE", dir)
	for name, text := range map[string]string{
		"home.sh":     ". ~/reads.sh\n",
		"absolute.sh": ". '" + filepath.Join(dir, "reads.sh") + "'\n",
		"runs.sh":     "bash \"$1\"\n",
		"notes.sh":    "rm -r a/$U\nexit 0\nNotes: don't set $V (ever\n",
		"subshell.sh": "if [ -n \"$U\" ]; then\nsim $U\nfi\nx=$((cd /; ls $V ${U:-a}) | wc -l)\nrm -r a/$U\n",
		"broken.sh":   "rm -r a/$V\n" + strings.Repeat(")\n", 100) + "# $V\nsim $U\n",
		"nested.sh":   "if sim $V; then\n" + strings.Repeat(")\n", 100) + "sim $U\n",
		"guard.csh":   "#!/bin/csh\nif ($?U) then\ncd a/$U\nendif\n",
		"reads.sh":    "#!/bin/sh\nsim $U\n",
		"sets.sh":     "U=1\n",
		"exits.sh":    "#!/bin/sh\nexit\n",
		"lib.sh":      "f() { sim $U; }\n",
		"python.py":   "#!/usr/bin/env python3\nprint(os.environ['U'], \"$U\")\n",
		"Makefile":    "a:\n\tsim $$U\nb:\n\tsim\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	for _, test := range []struct{ line, want string }{
		// Expansions.
		{`sim $U "${V}" $S $OTHER`, "U V"},
		{`sim ${U%%.*} ${#V}`, "U V"},
		{`sim ${U:?}`, "U"},
		{`sim $((U - 1)) $((-(V)))`, "U V"},
		{`sim ${list[U]} ${text:V}`, "U V"},
		{`sim ${text:1:U} ${text/a/$V}`, "U V"},
		{`list=(V $U)`, "U"},
		{`list[U]=1`, "U"},
		{`((n = U)); let m=V`, "U V"},
		{`for ((i = 0; i < U; i++)); do sim; done`, "U"},
		{`for i in $U; do sim $V; done`, "U V"},
		{`while sim $U; do sim $V; done`, "U V"},
		{`while [ -n "$U" ]; do sim $U; done; until [ -z "$U" ]; do sim $U; done`, ""},
		{`for i in $1; do U=1; done; if sim; then while sim; do sim $V; done; fi; sim $U`, "V? U="},
		{`time sim $U`, "U"},
		{`sim $(sim $U) <(sim $V)`, "U V"},
		{"cat <<END\n$U/a\nEND", "U"},
		{`export A=a$U`, "U"},
		{`case $U in 1) sim $V;; esac`, "U V?"},

		// No expansions.
		{`sim '$U' \$U U ${!U*} # $U`, ""},
		{"cat <<'END'\n$U\nEND", ""},
		{`export U`, ""},

		// Uses.
		{`rm -r /a/$U "$V"/b`, "U/ V/"},
		{`rm -r /a/$U* --dir=$V/b`, "U/ V/"},
		{`sim /a/x$U /a/$V.txt /a/$S$U`, "U V U"},
		{`cd "$U"`, "U/"},
		{`d=/a/$U; sim >$V/log`, "U/ V/"},
		{`rm -r /a/${V:-$U}`, "U/"},
		{`echo a/$U; printf %s $V >&2`, "U> V>"},
		{`echo a/$U >file; echo $V | sim`, "U V"},
		{`a=$(echo $U); echo $V`, "U V>"},

		// Defaults.
		{`sim ${U:-$$} ${U-1} ${U:+$U} ${U+$V} ${S:-$U}`, ""},
		{`sim ${U:-$V}`, "V"},
		{`sim ${S:+$U} ${1:-$V}`, "U V?"},
		{`sim ${U:-1} $U`, "U"},
		{`: ${U:=1}; sim $U`, ""},

		// Assignments.
		{`U=1; export V=${V:-1}; sim $U $V`, ""},
		{`sim $U; U=1`, "U"},
		{`U=$U; sim $U`, "U? U"},
		{`read -r U; printf -v V a; sim $U $V`, ""},
		{`for U in 1; do sim $U; done; ((V = 1)); sim $V`, ""},
		{`f() { local U; sim $U; }; f`, ""},
		{`(U=1); V=1 sim; sim $U $V`, "U V"},
		{`if sim; then U=1; sim $U; fi; sim $U`, "U="},
		{`if sim; then U=1 V=1; elif sim; then U=2; else U=3 V=3; fi; sim $U $V`, "V="},
		{`id=$U; rm -r a/$id`, "U? U/"},
		{`id=${U%%.*}; rm -r a/$id`, "U? U/"},
		{`id="${U:0:5}${V/a/b}"; rm -r a/$id`, "U? V? U/"},
		{`id=${U:-1} n=${#V}; rm -r a/$id/$n`, "V"},
		{`id=${U:?}; rm -r a/$id`, "U"},
		{`id=$U; [ -n "$id" ] || id=1; rm -r a/$id`, "U?"},

		// Tests.
		{`[ -n "$U" ] && sim $U $V`, ""},
		{`[ -z "$U" ] || sim $U; test "$U" && sim $U; [ $U ] && sim $U`, ""},
		{`[ -z $U ] || sim $U; [ ! -z "${U:-}" ] && sim $U; [ -z ${U+x} ] || sim $U`, ""},
		{`[ -n $U ] && sim $U`, "U"},
		{`[ "$U" != "" ] && sim $U; [ x$U = x ] || sim $U; [ -d "$U" ] && sim $U`, ""},
		{`[ -n "$1" -a -n "$U" ] && sim $U; [ -z "$U" -o -n "$1" ] || sim $U`, ""},
		{`[[ -v U ]] && sim $U; [[ $U ]] && sim $U; [[ ! -n $U || ( -n $1 ) ]] || sim $U; [[ $U == "" ]] || sim $U`, ""},
		{`[[ -n $U && -n $1 || -n $2 ]] && sim $V`, "V?"},
		{`[[ ! ( -n $U || -n $V ) ]] || sim $U`, ""},
		{`f() { [ -n "$1" ] && return 0; [ -n "$U" ]; }; f && sim $V`, "V?"},
		{`! [ -n "$U" ] || sim $U`, ""},
		{`[ "${U:-no}" = no ] || sim $U`, ""},
		{`[ "$U" = 0 ] && sim $V`, "U? V?"},
		{`[ -d /a/$U ] && rm -r /a/$U`, "U? U/?"},
		{`[ -n "$S" ] && sim $U; [ "$S" = "" ] && sim $V; [[ -v S ]] || sim $V`, "U"},
		{`if [ -n "$U" ]; then sim $U; elif [ -n "$V" ]; then sim $V; else sim; fi`, ""},
		{`if [ -n "$U" ]; then sim; else sim $V; fi`, "V"},
		{`if sim; then sim $U; else sim $V; fi`, "U? V?"},
		{`if [ -n "$U" ]; then sim; fi; sim $U`, "U"},
		{`if [ -z "$U" ]; then U=1; fi; sim $U`, ""},
		{`case "$U" in "") sim;; *) sim $U;; esac`, ""},
		{`[ -n "$U" ] || { echo no; exit 1; }; sim $U`, ""},
		{`[ -n "$U" ] || exec sim; sim $U`, ""},
		{`[ -n "$1" ] || exit; (exit); exit & exec >log; sim $U`, "U"},
		{`in_job() { [ -n "$U" ]; }; if in_job; then sim $U; fi`, ""},
		{`f() { [ -n "$U" ] || return; sim $U; }; f; sim $V`, "V"},

		// Functions.
		{`f() { sim $U; }`, ""},
		{`f() { sim $U; f; }; f`, "U"},
		{`trap f EXIT; f() { rm -r /a/$U; }`, "U/?"},
		{`f() { sim $U; }; "$1"`, "U?"},
		{`f() { sim $U; }; export -f f`, "U?"},
		{`f() { rm -r a/$1; }; if sim; then f $U; fi; rm -r a/$1`, "U? U/?"},
		{`f() { local id=$2; rm -r a/$id; }; f a "$U" b`, "U U? U/"},
		{`f() { rm -r a/$1; }; f $U b`, "U"},
		{`f() { rm -r a/${1:-x}; shift; rm -r a/$1; }; f "$U" b`, "U"},
		{`f() { g a; sh -c 'rm -r a/$1' sh a; }; g() { rm -r a/$1; }; f "$U"`, "U"},

		// Other shells and scripts.
		{`./reads.sh`, "U"},
		{`timeout 1 bash reads.sh`, "U"},
		{`. ./reads.sh`, "U"},
		{`name=reads; sh $name.sh`, "U"},
		{`sh -c 'sim $U'; eval 'sim $V'`, "U V"},
		{`. ./sets.sh; sim $U`, ""},
		{`sh sets.sh; ./exits.sh; sim $U`, "U"},
		{`. ./lib.sh; f`, "U"},
		{`U=1 ./reads.sh`, ""},
		{`env U=1 ./reads.sh`, ""},
		{`[ -n "$U" ] && ./reads.sh`, ""},
		{`cat reads.sh; ./python.py; python3 python.py`, ""},
		{"bash <<'END'\nrm -r a/$U\nEND", "U/"},
		{"bash -s a <<END\nrm -r $1/\\$U\nEND", "U/"},
		{`bash <<<'sim $U'`, "U"},
		{`bash <reads.sh`, "U"},
		{`bash sets.sh <reads.sh; cat <reads.sh`, ""},
		{`. ~/reads.sh`, "U"},
		{`./home.sh`, "U"},
		{`./absolute.sh`, "U"},

		// Scripts whose names are computed.
		{`for s in r*.sh; do bash "$s"; done`, "U?"},
		{`for s in sets.sh reads.sh; do ./$s; done`, "U?"},
		{`for s in $(ls r*.sh); do . $s; done`, "U?"},
		{`./runs.sh reads.sh`, "U?"},
		{`cat reads.sh | bash`, "U?"},
		{`for s in r*.sh; do wc "$s"; done`, ""},
		{`cp reads.sh copy; sbatch reads.sh; bash "$1"`, ""},
		{`for s in *.py Makefile; do "$s"; done`, ""},

		// Syntax that the parser rejects.
		{`./notes.sh`, "U/"},
		{`./subshell.sh`, "V? U/"},
		{`./broken.sh`, "V/ U?"},
		{`./nested.sh`, "V? U?"},
		{`./guard.csh`, ""},

		// Makefiles.
		{`make a`, "U?"},
		{`make b`, ""},
	} {
		c, err := command.Read(dir, []string{"bash", "-c", test.line})
		if err != nil {
			t.Fatal(err)
		}
		if got := describeReads(c.UnsetReads(dir, presenceByName)); got != test.want {
			t.Errorf("%s\nreads %q, want %q", test.line, got, test.want)
		}
	}
}

// Every line of a list is examined, and not only the samples.
func TestUnsetReadsInList(t *testing.T) {
	var lines []string
	for i := range 2000 {
		lines = append(lines, fmt.Sprint("sim ", i))
	}
	lines = append(lines, "sim $U")

	for _, fromSite := range []bool{false, true} {
		c, err := command.Read(t.TempDir(), []string{"eval {}"})
		if err != nil {
			t.Fatal(err)
		}
		c.UseLines("{}", lines, fromSite)
		if got := describeReads(c.UnsetReads(t.TempDir(), presenceByName)); got != "U" {
			t.Errorf("from a site: %t: the list reads %q, want U", fromSite, got)
		}
	}
}
