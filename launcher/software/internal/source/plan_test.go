package source

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// Work runs only when a plan is executed, after the earlier downloads. Its steps take its place in the recipe.
func TestExecute(t *testing.T) {
	c, err := cache.Open(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	p := &Plan{Ctx: t.Context(), Cache: c, Dir: t.TempDir()}
	step := func(name string) { p.AddSteps(install.Step{Argv: []string{name}}) }
	download := func(content string) cache.File {
		path := filepath.Join(t.TempDir(), "package")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := p.LocalFile(path)
		if err := cmp.Or(err, p.Download(new(cache.Access), f, content)); err != nil {
			t.Fatal(err)
		}
		return f
	}

	early := download("early")
	var late cache.File
	step("a")
	p.Later(Size{Count: 1, Bytes: 100}, func() error {
		if !localfs.IsFile(c.PathOf(early)) {
			t.Error("the work started before an earlier download")
		}
		p.Later(Size{}, func() error {
			step("b")
			return nil
		})
		step("c")
		late = download("late")
		return nil
	})
	step("d")

	if got, want := p.Estimate(), (Size{Count: 2, Bytes: 105}); got != want || localfs.IsFile(c.PathOf(early)) {
		t.Errorf("Estimate() = %+v, want %+v and no download", got, want)
	}
	if err := p.Execute(); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(argvOf(p.Recipe.Steps)); got != "[a b c d]" || !localfs.IsFile(c.PathOf(late)) {
		t.Errorf("got the steps %s, want [a b c d] and the work's download", got)
	}
}

func argvOf(steps []install.Step) (words []string) {
	for _, step := range steps {
		words = append(words, step.Argv...)
	}
	return words
}
