//go:build unix

package sites_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestCheckOwnership(t *testing.T) {
	const nobody = 65534
	for _, tt := range []struct {
		name      string
		file, dir os.FileMode
		owner     int // owner of the file; 0 means the current user
		dirOwner  int
		group     int // group of the file; 0 means the current user's group
		link      bool
		want      string // data that the error must contain; empty if there is no error
	}{
		{name: "ours", file: 0o644, dir: 0o755},
		{name: "readable by all", file: 0o444, dir: 0o755},
		{name: "world-writable", file: 0o646, dir: 0o755, want: "0646"},
		{name: "world-writable directory", file: 0o644, dir: 0o777, want: "0777"},
		{name: "sticky directory", file: 0o644, dir: 0o777 | os.ModeSticky, want: "0777"},
		{name: "link to a world-writable file", file: 0o666, dir: 0o755, link: true, want: "0666"},
		{name: "file of another user", file: 0o644, dir: 0o755, owner: nobody, want: "/dir/file "},
		{name: "directory of another user", file: 0o644, dir: 0o755, dirOwner: nobody, want: "/dir "},
		{name: "writable by another group", file: 0o664, dir: 0o755, group: nobody, want: "0664"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.owner+tt.dirOwner+tt.group > 0 && os.Getuid() != 0 {
				t.Skip("only root can change the owner of a file")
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
			if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
	if err := sites.CheckOwnership(filepath.Join(t.TempDir(), "none")); !os.IsNotExist(err) {
		t.Errorf("missing file: got %v, want ErrNotExist", err)
	}
}
