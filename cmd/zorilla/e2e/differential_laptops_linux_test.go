package e2e_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
)

// TestLaptopsDifferential runs the programs of [TestDifferential] with the project and the results on a file system
// that cannot represent all results. The programs themselves run on an ordinary one, as at a site. Each file must
// be the same as after a direct run, or else be reported, and no content may be lost. Modes are not compared.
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
				p := generate(seed)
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

	m := modes(1)[p.seed%2] // a worker, or one task
	want, errWant := l.execute(direct, l.home, p.umask, []string{"sh", plainScript})
	got, errGot := l.execute(project, l.home, p.umask, slices.Concat([]string{"zorilla", "run", "--out", ".", "--session", overlayfsOf(p.seed)}, m.args))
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

	c := newComparison(m, p.umask, &result{outcome: got, out: out})
	c.checkOutput(want)
	for _, name := range union(wantFiles, files) {
		e := wantFiles[name]
		switch {
		case sameContent(e, files[name]):
		case e != nil && e.mode.IsRegular() && !contents[e.text]:
			c.faultf("the content of %q is lost", name)
		case !c.isExplained(name) && !m.failsAsTask(want):
			c.faultf("%q is %v, want %v", name, files[name], e)
		}
	}
	if len(c.faults) > 0 {
		return errors.New(strings.Join(c.faults, "\n") + "\n" + c.report)
	}
	return nil
}

// isExplained reports whether a message about a substitute or a permitted difference names a path.
func (c *comparison) isExplained(name string) bool {
	classes := append([]class{{message: record.SubstituteWarning}, {message: inplace.ReasonPartialCopy}}, permitted...)
	return slices.ContainsFunc(classes, func(cl class) bool {
		return cl.message != inplace.ReasonPermissions && c.reported(cl, name)
	})
}
