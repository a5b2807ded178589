package outdir

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// withheldName is the file in the directory of a set that lists the withheld paths. Each ends with a NUL.
const withheldName = "withheld"

// withholdCode removes the code from the downloaded results in files, and lists it in the directory of the set. The list
// ends when it is longer than [wire.MaxWithheld].
func (d *Dir) withholdCode(files, setDir string) error {
	var list []byte
	err := fs.WalkDir(d.root.FS(), files, func(file string, e fs.DirEntry, err error) error {
		if err != nil || file == files {
			return err
		}
		name := file[len(files)+1:]
		inSet := staging.OriginalName(name) // the download has renamed a worker's file "stdout"
		if d.sweep {
			inSet = name
			_, name, _ = strings.Cut(inSet, "/")
		}
		if name == "" || !d.isRefused(file, name, e) {
			return nil
		}

		if len(list) <= wire.MaxWithheld {
			list = append(append(list, inSet...), 0)
		}
		if err := disk.RemoveBelow(d.root, file); err != nil || !e.IsDir() {
			return err
		}
		return fs.SkipDir
	})
	if err != nil || len(list) == 0 {
		return err
	}
	return d.root.WriteFile(path.Join(setDir, withheldName), list, 0o600)
}

// isRefused reports whether another site must not write a file, which has the given name among the results of its task
// or worker. These are the rules of "--out .".
func (d *Dir) isRefused(file, name string, e fs.DirEntry) bool {
	base := e.Name()
	if codefile.IsVersionControl(base) || codefile.IsProtected(base) {
		return true
	}
	if e.IsDir() {
		return false
	}
	info, err := e.Info()
	if err != nil {
		return true
	}

	isRegular := info.Mode().IsRegular()
	var head []byte
	if isRegular {
		if head, err = d.head(file); err != nil {
			return true
		}
	}
	if codefile.PlainName(base) == "head" && (!isRegular || codefile.IsGitHead(head)) {
		return true
	}

	isExecutable := isRegular && info.Mode()&0o111 != 0
	isOurs := name == staging.ChangesName || (d.sweep && (name == "stdout" || name == "stderr"))
	if isOurs && isRegular && !isExecutable {
		return false
	}
	isMarker := info.Size() == 0 && !codefile.IsHidden("/"+strings.TrimSuffix(name, base))
	isCode := codefile.IsPath(name) || (codefile.IsHidden("/"+name) && !isMarker) || isExecutable || codefile.HasMagic(base, head)
	return isCode && !d.accepted.Match(name)
}

// head returns the first bytes of a file.
func (d *Dir) head(file string) ([]byte, error) {
	f, err := d.root.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, codefile.HeadSize))
}

func (d *Dir) readWithheld(setDir string) ([]string, error) {
	list, err := d.root.ReadFile(path.Join(setDir, withheldName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 }), err
}
