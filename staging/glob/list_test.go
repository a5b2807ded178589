package glob_test

import (
	"path"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/glob"
)

func parseList(t *testing.T, patterns ...string) glob.List {
	t.Helper()
	list, err := glob.ParseList(patterns)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// checkList checks which of the space-separated paths a list selects. Directories end with a slash.
func checkList(t *testing.T, list glob.List, selected, others string) {
	t.Helper()
	for want, names := range map[bool]string{true: selected, false: others} {
		for name := range strings.FieldsSeq(names) {
			name, isDir := strings.CutSuffix(name, "/")
			if got := list.MatchEntry(name, isDir); got != want {
				t.Errorf("MatchEntry(%q, %t) = %t, want %t", name, isDir, got, want)
			}
			for dir := path.Dir(name); want && dir != "."; dir = path.Dir(dir) {
				if !list.Enters(dir) {
					t.Errorf("Enters(%q) = false, but %q is selected", dir, name)
				}
			}
		}
	}
}

func TestList(t *testing.T) {
	for _, c := range []struct{ patterns, selected, others string }{
		{"*.csv", "a.csv d/e/a.csv a.csv/x", "a.csvx d/"},
		{"/a ./b", "a a/x b", "d/a d/b"},
		{"d/a", "d/a d/a/x", "e/d/a d/"},
		{"out/", "out/ out/x d/out/ d/out/x", "out d/out"},
		{"/out/", "out/ out/x", "out d/out/x"},
		{"d/**", "d/x d/e/x", "d/ e/d/x"},
		{"d/**/x", "d/x d/e/f/x", "x e/d/x"},
		{"./", "a d/a", ""},
		{"{a,d/b}", "a e/a d/b", "e/d/b"},
		{`[!a]x \[!b] [c[!]y`, "bx [!b] !y", "ax ^y"},
		{`\!a`, "!a", "a"},
		{"out !*.tmp", "out/a", "out/a.tmp a"},
		{"** !tmp/ keep", "a tmp tmp/keep", "tmp/ tmp/a d/tmp/a"},
	} {
		t.Run(c.patterns, func(t *testing.T) {
			checkList(t, parseList(t, strings.Fields(c.patterns)...), c.selected, c.others)
		})
	}
}

func TestEntersSkipsDirectories(t *testing.T) {
	for _, patterns := range []string{"/e", "e/*", "** !d", "x !/d/", "!x"} {
		if parseList(t, strings.Fields(patterns)...).Enters("d") {
			t.Errorf("%s: Enters(d) = true", patterns)
		}
	}
}

func TestAnchored(t *testing.T) {
	list := parseList(t, "bin", "*.sh", "**/tool", "!old").Anchored()
	checkList(t, list, "bin/a a.sh d/tool", "d/bin/a d/a.sh bin/old")
}

func TestDerivedPatterns(t *testing.T) {
	checkList(t, parseList(t, glob.Literal("!a[1]{b,c}*")), "!a[1]{b,c}*", "d/!a[1]{b,c}* !a1b")
	checkList(t, parseList(t, glob.AlsoIn("s[1]", "/a")), "a s[1]/a", "d/a d/s[1]/a")
	checkList(t, parseList(t, glob.AlsoIn("s", "{a,d/b}")), "e/a d/b s/d/b", "e/d/b")
	checkList(t, parseList(t, "**", glob.AlsoIn("s", "!d/a")), "e/d/a", "d/a s/d/a")

	through := func(pattern string) string {
		extended, _ := glob.ThroughLink(pattern, "link", "target")
		return extended
	}
	checkList(t, parseList(t, through("link")), "link d/link target/a", "d/target")
	checkList(t, parseList(t, through("links")), "links", "targets")
	checkList(t, parseList(t, "**", through("!/link/a")), "target/b", "link/a target/a")
}
