package e2e_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
)

// TestLaptopsDifferential runs the programs of [TestDifferential] with the project and the results on a file system
// that cannot represent all results. The programs themselves run on an ordinary one, as at a site. With status 0,
// each file must be the same as after a direct run, unless the file system needs a substitute for it. No content may be
// lost. Modes are not compared.
func TestLaptopsDifferential(t *testing.T) {
	long.Require(t)
	source, err := filepath.Abs("testdata/foldfs.c")
	if err != nil {
		t.Fatal(err)
	}

	for _, kind := range []fileSystem{
		{name: "exfat", packages: []string{"exfatprogs", "exfat-fuse"},
			mount: "truncate -s 1G image && mkfs.exfat image && mount -t exfat-fuse -o loop,umask=022 image mnt"},
		{name: "nocase", packages: []string{"fuse3", "libfuse3-dev", "pkg-config", "gcc"},
			mount: fmt.Sprintf("cc -o foldfs '%s' $(pkg-config --cflags --libs fuse3) && mkdir files && ./foldfs files mnt", source)},
	} {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			testbed.Require(t, kind.packages...)
			laptop := kind.mountForTest(t)
			l := newLab(t, labSetup{home: t.TempDir(), site: "url = 'local:'"})

			first, last := seedRange(t)
			for seed := first; seed <= last; seed++ {
				p := generate(seed, "")
				if err := l.compareOnLaptop(p, laptop); err != nil {
					t.Errorf("seed %d: %v\n%s", seed, err, p)
				}
			}
		})
	}
}

// compareOnLaptop runs a program with its project in the directory laptop, and directly in a copy of that project.
func (l *lab) compareOnLaptop(p *program, laptop string) error {
	name := fmt.Sprint("seed-", p.seed)
	project := filepath.Join(laptop, name)
	direct := filepath.Join(l.home, name)
	omit := slices.Clone(p.ignored)
	if os.Symlink(name, project+".link") != nil {
		for _, f := range p.project {
			if f.same != "" || f.mode&fs.ModeSymlink != 0 {
				omit = append(omit, f.name)
			}
		}
	}
	if err := p.create(project, omit); err != nil {
		return err
	}
	if err := exec.Command("cp", "-a", project, direct).Run(); err != nil {
		return err
	}

	m := []mode{asWorker, asTask}[p.seed%2].inSession()
	want, errWant := l.execute(direct, l.home, p.umask, p.withVariables(directCommand))
	command := slices.Concat([]string{"zorilla", "run", "--out", ".", "--session", overlayfsOf(p.seed)}, m.args)
	got, errGot := l.execute(project, l.home, p.umask, p.withVariables(command))
	wantFiles, errDirect := readTree(direct)
	files, errProject := readTree(project)
	if err := errors.Join(errWant, errGot, errDirect, errProject); err != nil {
		return err
	}

	contents := make(map[string]bool)
	for _, e := range files {
		contents[e.text] = true
	}
	out := files.cut(filepath.Join(record.RunsDir, filepath.Base(record.LastTarget(project))))
	files.cut(record.RunsDir)
	delete(files, record.LastOut)

	c := newComparison(p, m, false, &result{outcome: want}, &result{outcome: got, out: out})
	if got.status == record.ExitUsage && len(out) == 0 {
		c.checkRefusal()
	} else {
		c.checkOutput()
		c.checkOnLaptop(wantFiles, files, contents)
	}
	if len(c.faults) > 0 {
		return errors.New(strings.Join(c.faults, "\n") + "\n" + messagesIn(got.stderr))
	}
	return nil
}

// checkOnLaptop checks the files and the status of a run. The set contents has the text of every file on the laptop.
func (c *comparison) checkOnLaptop(want, got tree, contents map[string]bool) {
	differs := false
	for _, name := range union(want, got) {
		e := want[name]
		if sameContent(e, got[name]) {
			continue
		}

		differs = true
		isFile := e != nil && e.mode.IsRegular()
		if isFile && !contents[e.text] {
			c.faultf("the content of %q is lost", name)
		}
		if c.got.status == 0 && !hasSubstitute(c.got.stderr, name) {
			c.faultf("%q is %v, want %v", name, got[name], e)
		}
	}

	isIncomplete := differs && c.want.status == 0 && c.got.status == record.ExitSites
	if c.got.status != c.want.status && !isIncomplete {
		c.faultf("exit status %d, want %d", c.got.status, c.want.status)
	}
}

// hasSubstitute reports whether a message about a substitute names a path, or a directory that contains it. A local run
// could not have created such a path on this file system either.
func hasSubstitute(stderr, name string) bool {
	for line := range strings.Lines(stderr) {
		if !strings.Contains(line, record.SubstituteWarning) {
			continue
		}
		for p := name; p != "."; p = path.Dir(p) {
			if mentions(line, p) || mentions(line, staging.ResultName(p)) {
				return true
			}
		}
	}
	return false
}

// mentions reports whether a line has a whole path, alone or below the directory of a worker or task.
func mentions(line, name string) bool {
	shown := strings.Trim(format.Shown(name), `"`)
	end := `/?[ ",;:\n]`
	if i := strings.Index(shown, longName); i >= 0 { // a message may shorten it
		shown = shown[:i+len(longName)/4]
		end = ""
	}
	return regexp.MustCompile(`([ "]|(task|worker)-\w+/)` + regexp.QuoteMeta(shown) + end).MatchString(line)
}
