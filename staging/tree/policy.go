package tree

import (
	"cmp"
	"errors"
	"io/fs"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Policy holds the rules by which a [Writer] names files and sets their modes. The zero value
// overwrites nothing, creates only links that stay in the tree, and uses the modes of the manifest.
type Policy struct {
	Conflict Conflict
	// TopName, if not nil, returns the name to use for a file or directory at the top level of the tree.
	TopName func(name string) string

	Links LinkRule
	// HardLinks makes hard links of entries with the same [wire.File.Inode]. Otherwise each is a copy.
	HardLinks bool
	// CopyTarget reports whether a link to the given path may be stored as a copy, where the file system has no
	// links. If it is nil, only the text of such a link is stored. It applies under the rule [Rename].
	CopyTarget func(path string) bool

	// Umask limits the modes of files and directories. With the zero value they get exactly the
	// modes of the manifest, whatever the umask of this process is.
	Umask disk.Umask
	// OwnerBits are added to the mode of each regular file. Directories always get 0700.
	OwnerBits fs.FileMode
	// ReadOnly removes all write permissions from files and from finished directories.
	ReadOnly bool
	// Lenient accepts a file system that refuses to set modes and times, as FAT and many shares do.
	Lenient bool

	// DefaultTime is the modification time of files for which the manifest has none, in nanoseconds
	// since 1970. If it is 0, such files keep the time at which they were written.
	DefaultTime int64
	// RenewedAt, unless it is 0, moves all earlier modification times to just before this time. Their order is not
	// reversed, so that make does not take a result for older than its source.
	RenewedAt int64
}

// renewalDivisor shrinks the age of a renewed file. A year becomes half a minute.
const renewalDivisor = 1 << 20

// FileTime returns the modification time that a regular file gets, given that of the manifest.
func (p *Policy) FileTime(modified int64) int64 { return cmp.Or(p.renewed(modified), p.DefaultTime) }

func (p *Policy) renewed(modified int64) int64 {
	if p.RenewedAt == 0 || modified == 0 || modified >= p.RenewedAt {
		return modified
	}
	return p.RenewedAt - (p.RenewedAt/renewalDivisor - modified/renewalDivisor)
}

// ResultPolicy returns the policy for a program's files on the user's machine, whose file system may be unable to
// represent them.
func ResultPolicy(umask disk.Umask) Policy {
	return Policy{
		Conflict:   Rename,
		Links:      InnerLinks,
		HardLinks:  true,
		CopyTarget: func(string) bool { return true },
		Umask:      umask,
		OwnerBits:  0o400,
		Lenient:    true,
	}
}

// A Conflict specifies what happens to an entry whose name already exists.
type Conflict int

const (
	// Fail returns an error that matches [fs.ErrExist]. An existing directory is used as it is.
	Fail Conflict = iota
	// Replace removes the existing file, link or empty directory. If the entry is a directory, an
	// existing directory is used and gets the entry's mode.
	Replace
	// Rename gives the entry the first free name of NAME~2, NAME~3 and so on. It also escapes a
	// name that the file system rejects, and replaces a link that cannot be created. Both are errors under the
	// other rules. Each such change is a [Substitute]. All directories must be listed, and all links must be inner.
	Rename
)

// A LinkRule specifies which symbolic links are created.
type LinkRule int

const (
	// InnerLinks creates only the symbolic links that point inside the tree: see [IsInnerLink]. This rule
	// is for a new directory.
	InnerLinks LinkRule = iota
	// ResolvedLinks is for a directory that may contain other links already. It is like InnerLinks,
	// but [Writer.Finish] also removes the new links for which [LinkEscapes] is true.
	ResolvedLinks
	// AllLinks creates every link. This rule is for the user's own inputs.
	AllLinks
)

// FileMode returns the permissions that a regular file gets.
func (p *Policy) FileMode(f *wire.File) fs.FileMode {
	mode := p.Umask.Limit(fs.FileMode(f.Mode)) | p.OwnerBits
	if p.ReadOnly {
		mode &= 0o555
	}
	return mode
}

// tolerate returns the error from setting a mode or a time, or nil if the policy accepts it.
func (p *Policy) tolerate(err error) error {
	if p.Lenient && (errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported)) {
		return nil
	}
	return err
}

// dirMode returns the permissions that a directory has while it is being filled.
func (p *Policy) dirMode(f *wire.File) fs.FileMode {
	return p.Umask.Limit(fs.FileMode(f.Mode)) | 0o700
}
