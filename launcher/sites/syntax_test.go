package sites_test

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/textfile/textfiletest"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestAlteredFiles(t *testing.T) {
	const text = "[site.lab] # é\nurl = \"ssh://head\"\nhosts = [\"a\",\n\"b\"]\n"
	for seed := range textfiletest.Seeds {
		data := textfiletest.Alter(seed, text, "\n", "\r\n")
		got, err := sites.Parse("sites.toml", data, sites.Rules{})
		if err != nil || len(got.List) != 1 || len(got.List[0].Hosts) != 2 {
			t.Errorf("Parse(%q) = %+v, %v; want one site with two hosts", data, got, err)
		}

		data = textfiletest.Alter(seed, text, "\r", "\r\r\n")
		if _, err := sites.Parse("sites.toml", data, sites.Rules{}); err == nil || !strings.Contains(err.Error(), "Unix") {
			t.Errorf("Parse(%q) = %v, want an error about its line endings", data, err)
		}
	}
}

func TestSyntaxHints(t *testing.T) {
	for _, line := range []string{
		"queue = short", `queue = "short`, `queue = short" # fast`, "queue = “short”", "queue\u00a0= \"short\"", "queue =", "queue: short",
		"slots: 4", "memory = 4GB", "sandbox = True", `scratch = "C:\Users\me"`, `setup = "echo "a""`, "hosts = [a, b]",
		"[site.b", "node01", "me@node01:22", "```", "// note", "two words", "# M\xfcller",
	} {
		_, err := sites.Parse("sites.toml", []byte("[site.a]\r\n"+line+"\r\nurl = \"ssh://h\"\r\n"), sites.Rules{})
		if err == nil {
			t.Errorf("%q was accepted", line)
			continue
		}
		if _, hints := hint.Split(err.Error()); len(hints) != 1 {
			t.Errorf("%q: got %v, want one hint", line, err)
		}
		golden.Check(t, strconv.QuoteToASCII(line), err)
	}
}

func TestLongDottedKey(t *testing.T) {
	data := []byte(strings.Repeat("a.", 10_000) + "a = 1\n")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := sites.Parse("sites.toml", data, sites.Rules{})
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; err == nil || used > 50<<20 {
		t.Errorf("got %v after allocating %d bytes, want an error and linear memory", err, used)
	}
}
