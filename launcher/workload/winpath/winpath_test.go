package winpath_test

import (
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/zorilla-grid/zorilla/launcher/workload/winpath"
)

// newConverter returns a converter for a project on a small disk.
func newConverter() *winpath.Converter {
	disk := make(fstest.MapFS)
	for _, name := range []string{
		"C:/Users/Me/p/job.sh", "C:/Users/Me/p/data/a.fq", "C:/Users/Me/p/data/n", "C:/Users/Me/p/My Data/x.csv", "C:/Users/Me/p/r/old",
		"C:/Users/Me/p/lib/a.jar", "C:/Users/Me/p/year=2020/part.csv", "C:/Users/Me/p/.venv/Scripts/python.exe",
		"C:/Users/Me/ref.fa", "nas/lab/genome.fa",
	} {
		disk[name] = new(fstest.MapFile)
	}

	list := func(dir string) (names []string, ok bool) {
		entries, err := fs.ReadDir(disk, path.Clean(strings.TrimPrefix(dir, "//")))
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names, err == nil
	}
	isCommon := func(name string) bool { return slices.Contains([]string{"python", "Rscript", "java", "uv"}, name) }
	return winpath.New(`C:\Users\Me\p`, list, isCommon)
}

// reports returns "guess", "doubt" or "" for the texts that c has converted.
func reports(c *winpath.Converter) string {
	return strings.Repeat("guess", len(c.Guesses)) + strings.Repeat("doubt", len(c.Doubts))
}

func TestArgument(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ text, want, report string }{ // an empty want means no change
		{`.\job.sh`, `./job.sh`, ""},
		{`data\a.fq`, `data/a.fq`, ""},
		{`data\\a.fq`, `data/a.fq`, ""},
		{`data\n`, `data/n`, ""},
		{`DATA\A.FQ`, `data/a.fq`, ""},
		{`.\data\`, `./data/`, ""},
		{`..\ref.fa`, `../ref.fa`, ""},
		{`My Data\x.csv`, `My Data/x.csv`, ""},
		{`data\*.fq`, `data/*.fq`, ""},
		{`year=2020\part.csv`, `year=2020/part.csv`, ""},
		{`--in=data\a.fq`, `--in=data/a.fq`, ""},
		{`@data\a.fq`, `@data/a.fq`, ""},
		{`-I..\p`, `-I../p`, ""},
		{`data\a.fq,lib\a.jar`, `data/a.fq,lib/a.jar`, ""},
		{`data\a.fq;C:\Users\Me\p\lib`, `data/a.fq;lib`, ""},
		{`c:\users\me\p\data\a.fq`, `C:/Users/Me/p/data/a.fq`, ""},
		{`c:/users/me/ref.fa`, `C:/Users/Me/ref.fa`, ""},
		{`C:\Users\Me\new\out`, `C:/Users/Me/new/out`, ""},
		{`\\?\C:\Users\Me\ref.fa`, `C:/Users/Me/ref.fa`, ""},
		{`\Users\Me\ref.fa`, `C:/Users/Me/ref.fa`, ""},
		{`\\nas\lab\genome.fa`, `//nas/lab/genome.fa`, ""},
		{`~\ref.fa`, `~/ref.fa`, ""},

		{`Job.SH`, `job.sh`, "guess"},
		{`data\new.txt`, `data/new.txt`, "guess"},
		{`--opt=r\new.txt`, `--opt=r/new.txt`, "guess"},
		{`r\next`, `r/next`, "guess"},
		{`.\out`, `./out`, "guess"},
		{`out\run1\model.pt`, `out/run1/model.pt`, "guess"},
		{`r\{}`, `r/{}`, "guess"},
		{`r\{seed}\t.csv`, `r/{seed}/t.csv`, "guess"},

		{`r\t`, "", "doubt"},
		{`data\.csv`, "", "doubt"},
		{`out\run1`, "", "doubt"},
		{`run\1`, "", "doubt"},
		{`out\*`, "", "doubt"},
		{`Q:\data\x.csv`, "", "doubt"},
		{`\\elsewhere\share\x`, "", "doubt"},
		{`data\a.fq,\d+`, "", "doubt"},
		{`open(r"C:\Users\Me\ref.fa")`, "", "doubt"},

		{`a\n`, "", ""},
		{`%s\t%d\n`, "", ""},
		{`\d+\.txt`, "", ""},
		{`x\.txt`, "", ""},
		{`.\.`, "", ""},
		{`.\w+`, "", ""},
		{`\`, "", ""},
		{`\\`, "", ""},
		{`C:\n`, "", ""},
		{`s/a\/b/\n/`, "", ""},
		{`$\alpha$`, "", ""},
		{`Data`, "", ""},
		{`/scratch/me/a\b`, "", ""},
		{`https://example.org/a.txt`, "", ""},
		{`0.5`, "", ""},
	} {
		if tt.want == "" {
			tt.want = tt.text
		}
		c := newConverter()
		if got := c.Argument(tt.text); got != tt.want || reports(c) != tt.report {
			t.Errorf("%s: got %s (%s), want %s (%s)", tt.text, got, reports(c), tt.want, tt.report)
		}
	}
}

func TestCommand(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ command, want, report string }{
		{`.\job.sh 1`, `./job.sh 1`, ""},
		{`.\missing`, `./missing`, ""},
		{`python.exe .\job.sh`, `python ./job.sh`, ""},
		{`Rscript.EXE`, `Rscript`, ""},
		{`wrf.exe`, `wrf.exe`, ""},
		{`py x.py`, `python3 x.py`, ""},
		{`py.exe -3.12 x.py`, `python3.12 x.py`, ""},
		{`uv.exe run python.exe`, `uv run python`, ""},
		{`.venv\scripts\python x.py`, `.venv/Scripts/python.exe x.py`, ""},
		{`java.exe -cp lib\*;.;C:\Users\Me\p\out Main`, `java -cp lib/*:.:out Main`, ""},
		{`java --class-path=lib/a.jar;r`, `java --class-path=lib/a.jar:r`, ""},
		{`java -cp lib/a.jar:/opt/b.jar`, `java -cp lib/a.jar:/opt/b.jar`, ""},
		{`java -cp C:\Users\Me;lib`, `java -cp C:\Users\Me;lib`, "doubt"},
		{`tool -cp one;two`, `tool -cp one;two`, ""},
		{`time java -cp one;two`, `time java -cp one:two`, ""},
		{`mv job.sh JOB.SH`, `mv job.sh JOB.SH`, ""},
		{`mv data\a.fq data\A.fq`, `mv data/a.fq data/A.fq`, ""},
		{`printf one\ntwo`, `printf one\ntwo`, ""},
		{`time grep data\next data\a.fq`, `time grep data\next data/a.fq`, "doubt"},
		{`perl -ne x\ny r\new.txt`, `perl -ne x\ny r/new.txt`, "guess"},
	} {
		c := newConverter()
		if got := strings.Join(c.Command(strings.Fields(tt.command)), " "); got != tt.want || reports(c) != tt.report {
			t.Errorf("%s: got %s (%s), want %s (%s)", tt.command, got, reports(c), tt.want, tt.report)
		}
	}
}

func TestPattern(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{ // an empty want means a refusal
		`*.csv`:                 `*.csv`,
		`R\**\*.csv`:            `r/**/*.csv`,
		`DATA\A.fq`:             `data/A.fq`,
		`!out\tmp\`:             `!out/tmp/`,
		`c:\users\me\p\r\*.txt`: `./r/*.txt`,
		`C:\Users\Me\*.txt`:     ``,
	} {
		if got, ok := newConverter().Pattern(text); ok != (want != "") || (ok && got != want) {
			t.Errorf("%s: got %s, %v, want %s", text, got, ok, want)
		}
	}
}

func TestVariable(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, value, want, report string }{
		{"IN", `data\a.fq`, `data/a.fq`, ""},
		{"IN", `C:\Users\Me\p\data`, `data`, ""},
		{"IN", `C:\Users\Me\ref.fa`, `C:\Users\Me\ref.fa`, "doubt"},
		{"PluginPath", `lib;data\more`, `lib:data/more`, ""},
		{"PATH", `/opt/bin:/usr/bin`, `/opt/bin:/usr/bin`, ""},
		{"SEPARATOR", `\t`, `\t`, ""},
	} {
		c := newConverter()
		if got := c.Variable(tt.name, tt.value); got != tt.want || reports(c) != tt.report {
			t.Errorf("%s=%s: got %s (%s), want %s (%s)", tt.name, tt.value, got, reports(c), tt.want, tt.report)
		}
	}

	for name, want := range map[string]bool{"Path": true, "tmp": true, "ProgramFiles(x86)": true, "": true, "SEED": false, "OS_NAME": false} {
		if got := winpath.IsSystemVariable(name); got != want {
			t.Errorf("IsSystemVariable(%q) = %v, want %v", name, got, want)
		}
	}
}
