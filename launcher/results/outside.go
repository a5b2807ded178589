package results

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
)

// warnOutside warns of a file that a program wrote above its working directory. The name is the file's path in the
// output directory.
func (o *Outputs) warnOutside(name string) {
	name = format.Shortened(filepath.ToSlash(name), 200)
	_, result, _ := strings.Cut(name, "/")
	written, _ := staging.OutsidePath(result)
	for dir := path.Clean(o.cfg.Start); dir != "."; dir = path.Dir(dir) {
		written = "../" + written
	}

	text := fmt.Sprintf("the program wrote %s, which is outside the project; such files stay in the output directory, and this one is %s",
		format.Shown(written), format.Shown(filepath.Join(o.cfg.Out.Path, name)))
	o.cfg.Events.Emit(record.Warned{Text: hint.Add(text, "write inside the project, or pass the path as an argument of the command")})
}

// HasSetAside reports whether an output directory has files that belong nowhere in the project; see
// [staging.IsSetAside].
func HasSetAside(out string) bool {
	found, _ := fs.Glob(os.DirFS(out), "*/zorilla-*") // the pattern is valid
	return slices.ContainsFunc(found, func(name string) bool { return staging.IsSetAside(path.Base(name)) })
}
