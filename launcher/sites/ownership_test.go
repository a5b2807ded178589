//go:build unix

package sites_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestCheck(t *testing.T) {
	const nobody = 65534
	for _, tt := range []struct {
		name      string
		file, dir os.FileMode
		owner     int // of the file; 0: we
		dirOwner  int
		group     int // of the file; 0: ours
		link      bool
		want      string // part of the error; empty for none
	}{
		{name: "ours", file: 0o644, dir: 0o755},
		{name: "readable by all", file: 0o444, dir: 0o755},
		{name: "world-writable", file: 0o646, dir: 0o755, want: "file can be changed by everybody (mode 0646)"},
		{name: "in a directory for all", file: 0o644, dir: 0o777, want: "can be changed by everybody (mode 0777)"},
		{name: "in one like /tmp", file: 0o644, dir: 0o777 | os.ModeSticky, want: "can be changed by everybody (mode 0777)"},
		{name: "a link from our directory", file: 0o666, dir: 0o755, link: true, want: "file can be changed by everybody"},
		{name: "somebody else's", file: 0o644, dir: 0o755, owner: nobody, want: "file belongs to "},
		{name: "in somebody else's directory", file: 0o644, dir: 0o755, dirOwner: nobody, want: " belongs to "},
		{name: "writable by another group", file: 0o664, dir: 0o755, group: nobody, want: "file can be changed by its group "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.owner+tt.dirOwner+tt.group > 0 && os.Getuid() != 0 {
				t.Skip("only root can give files away")
			}
			dir := filepath.Join(t.TempDir(), "dir")
			path := filepath.Join(dir, "file")
			for _, err := range []error{
				os.Mkdir(dir, 0o700), os.WriteFile(path, nil, 0o600), os.Chmod(path, tt.file), os.Chmod(dir, tt.dir),
			} {
				if err != nil {
					t.Fatal(err)
				}
			}
			if tt.owner+tt.group > 0 {
				if err := os.Lchown(path, tt.owner, tt.group); err != nil {
					t.Fatal(err)
				}
			}
			if tt.dirOwner > 0 {
				if err := os.Lchown(dir, tt.dirOwner, -1); err != nil {
					t.Fatal(err)
				}
			}
			if tt.link {
				link := filepath.Join(t.TempDir(), "link")
				if err := os.Symlink(path, link); err != nil {
					t.Fatal(err)
				}
				path = link
			}
			err := sites.CheckOwnership(path)
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
	if err := sites.CheckOwnership(filepath.Join(t.TempDir(), "none")); !os.IsNotExist(err) {
		t.Errorf("a file that is not there: %v", err)
	}
}
