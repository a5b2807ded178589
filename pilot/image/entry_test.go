//go:build unix

package image_test

import (
	"errors"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
)

func words(list ...string) []string { return list }

func openRootFS(t *testing.T, dir string) *image.RootFS {
	t.Helper()
	root, err := image.OpenRootFS(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(root.Close)
	return root
}

func TestEntry(t *testing.T) {
	root := imagetest.WriteDir(t, []imagetest.Member{
		imagetest.File("app/main.py", ""),
		imagetest.File("app/train/data", ""),
		imagetest.File("app/start.sh", "#!/bin/sh\n. /opt/activate\nexec \"$@\"\n"),
		imagetest.File("app/tool.sh", "#!/bin/sh\nexec tool \"$@\"\n"),
	})
	if err := errors.Join(os.Symlink("/app/start.sh", root+"/entry"), os.Symlink("/etc/passwd", root+"/app/host")); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		config   image.Config
		override []string
		want     image.Entry
	}{
		"none": {
			config: image.Config{Cmd: words("bash")},
			want:   image.Entry{RunsCommands: true, Default: words("bash")},
		},
		"files of the working directory": {
			config: image.Config{Entrypoint: words("python3", "main.py", "train", "--in=train/data", "host"), WorkingDir: "/app"},
			want: image.Entry{
				Words:   words("python3", "/app/main.py", "train", "--in=/app/train/data", "host"),
				Default: words("python3", "main.py", "train", "--in=train/data", "host"),
				Dir:     "/app",
			},
		},
		"wrapper behind a link": {
			config: image.Config{Entrypoint: words("./entry"), Cmd: words("app/main.py")},
			want:   image.Entry{Words: words("/entry"), RunsCommands: true, Default: words("/entry", "/app/main.py")},
		},
		"wrapper with a tool": {
			config: image.Config{Entrypoint: words("/entry", "tool")},
			want:   image.Entry{Words: words("/entry", "tool"), Default: words("/entry", "tool")},
		},
		"replaced": {
			config:   image.Config{Entrypoint: words("/entry"), Cmd: words("bash"), WorkingDir: "/app"},
			override: words("./tool.sh"),
			want:     image.Entry{Words: words("/app/tool.sh"), Default: words("/app/tool.sh")},
		},
		"removed": {
			config:   image.Config{Entrypoint: words("/entry"), Cmd: words("bash")},
			override: words(""),
			want:     image.Entry{RunsCommands: true},
		},
	} {
		if diff := cmp.Diff(c.want, c.config.Entry(openRootFS(t, root), c.override), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestRunscript(t *testing.T) {
	const runscript = "/.singularity.d/runscript"
	for script, want := range map[string]image.Entry{
		`echo "There is no runscript defined for this container\n";`: {RunsCommands: true},
		"OCI_ENTRYPOINT=''\nOCI_CMD='\"bash\"'":                      {RunsCommands: true, Default: words("bash")},
		`OCI_ENTRYPOINT='"tool" "it'"'"'s \"\$a\""'`:                 {Words: words("tool", `it's "$a"`), Default: words("tool", `it's "$a"`)},

		`exec tool "$@"`:                                 {Words: words(runscript), Default: words(runscript)},
		`exec conda run -n env tool "$@"`:                {Words: words(runscript), Default: words(runscript)},
		`exec conda run --no-capture-output -n env "$@"`: {Words: words(runscript), Default: words(runscript), RunsCommands: true},
		`. /opt/activate && "${@}"`:                      {Words: words(runscript), Default: words(runscript), RunsCommands: true},
	} {
		root := imagetest.WriteDir(t, []imagetest.Member{imagetest.File(runscript[1:], "#!/bin/sh\n"+script+"\n")})
		got := image.Config{Entrypoint: words(runscript)}.Entry(openRootFS(t, root), nil)
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", script, diff)
		}
	}
}
