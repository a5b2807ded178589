package git_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/git"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

func shell(dir, script string) (string, error) {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "GIT_AUTHOR_NAME=a", "GIT_COMMITTER_NAME=a", "EMAIL=a@example.org"}
	out, err := cmd.Output()
	return string(out), err
}

// In a copy, each question has the answer of the original, or fails.
func TestCopy(t *testing.T) {
	skip.UnlessShell(t)
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}

	const commit = "echo 1 >sent; echo 1 >unsent; git add .; git commit -qm one; git tag -am v1 v1;"
	long := fmt.Sprintf(`seq %d | awk -v b=$(git symbolic-ref HEAD) '{ print "commit " b "\ncommitter a <a@b> " 2000000000+$1 " +0000\ndata 0"
		if (NR == 1) print "from " b "^0" }' | git fast-import --quiet`, git.MaxHistory+10)
	const ask = "git rev-parse HEAD --abbrev-ref HEAD; git rev-parse --short HEAD; git log -1; git status --porcelain; git diff HEAD;"
	for _, tt := range []struct {
		name, setup, same, fails string
		archives, readsHistory   bool
		gaps                     git.Gaps
	}{
		{name: "clean", setup: "git init;" + commit, same: ask + "git describe --dirty", fails: "git show HEAD:unsent"},
		{name: "detached", setup: "git init;" + commit + "git checkout --detach; echo 22 >sent", same: ask + "git describe --dirty", fails: "git add sent"},
		{name: "sha256", setup: "git init --object-format=sha256;" + commit + "echo 22 >sent; git add sent", same: ask, fails: "git commit -m two"},
		{name: "linked", setup: "git init ../main; cd ../main;" + commit + "git worktree add -b b ../here", same: ask, fails: "git checkout -b c"},
		{name: "shallow", setup: "git init ../main; cd ../main;" + commit + "git commit -m two --allow-empty; git clone --depth 1 file://$PWD ../here",
			same: ask + "git log; git config a.b c; git init -q; git config a.b", fails: "git log HEAD^"},
		{name: "archive", setup: "git init; echo 1 >sent; git add .; git commit -m one", archives: true, same: "git archive HEAD", fails: "git add sent"},
		{name: "part", setup: "git init; echo 2 >unsent2;" + commit, archives: true, same: ask, fails: "git archive HEAD", gaps: git.Gaps{Archive: true}},
		{name: "unborn", setup: "git init; echo 1 >sent; git add sent", same: "git status --porcelain", fails: "git rev-parse --verify HEAD"},
		{name: "long", setup: "git init;" + commit + long, same: ask, fails: "git rev-list --count HEAD", gaps: git.Gaps{Log: true}},
		{name: "counted", setup: "git init;" + commit + long, readsHistory: true, same: "git rev-list --count HEAD", fails: "git add sent"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			top := t.TempDir()
			here := filepath.Join(top, "here")
			worker := filepath.Join(top, "worker")
			if _, err := shell(top, "mkdir here worker; (cd here;"+tt.setup+"); cp -p here/sent worker"); err != nil {
				t.Fatal(err)
			}

			repo, err := git.NewOpener(t.Context(), tool.Runner{})(here)
			if err != nil {
				t.Fatal(err)
			}
			gaps, err := repo.Copy(t.Context(), filepath.Join(worker, ".git"), git.CopyConfig{
				Sent:     func(name string) bool { return !strings.HasPrefix(name, "un") },
				IsSecret: func(string, []byte) bool { return false },
				Archives: func() bool { return tt.archives },

				ReadsHistory: func() bool { return tt.readsHistory },
			})
			if err != nil || gaps != tt.gaps {
				t.Fatalf("Copy returned %v, %v; want %v", gaps, err, tt.gaps)
			}

			want, _ := shell(here, tt.same)
			if got, err := shell(worker, tt.same); err != nil || got != want {
				t.Errorf("%s: got %q, %v; want %q", tt.same, got, err, want)
			}
			if got, err := shell(worker, tt.fails); err == nil {
				t.Errorf("%s printed %q, want a failure", tt.fails, got)
			}
		})
	}
}
