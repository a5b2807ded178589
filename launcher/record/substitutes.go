package record

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// SubstituteWarning is a part of each text that [DescribeSubstitute] returns.
const SubstituteWarning = "is stored as"

// DescribeSubstitute returns the sentence for a file that this machine's file system cannot represent.
func DescribeSubstitute(s tree.Substitute) string {
	const noLinks = "because links cannot be created here"
	show := func(name string) string { return format.Shown(format.Shortened(name, 200)) }

	var what string
	switch s.Reason {
	case tree.NameTaken:
		what = show(s.Name) + ", because this file system treats its name as that of another file"
	case tree.NameInvalid:
		what = show(s.Name) + ", because this file system does not allow its name"
	case tree.LinkChanged:
		what = "a link to the file that takes the place of " + show(s.Link)
	case tree.LinkCopied:
		what = fmt.Sprintf("a copy of %s, %s", show(s.Link), noLinks)
	case tree.LinkAsText:
		what = fmt.Sprintf("%s, a text file with its target %s, %s", show(s.Name), show(s.Link), noLinks)
	case tree.HardLinkCopied:
		what = "a separate file, because hard links cannot be created here"
	}
	return show(s.Path) + " " + SubstituteWarning + " " + what
}

// ReportSubstitute returns the entry of [Report.Substitutes] for a file.
func ReportSubstitute(s tree.Substitute) FileReport {
	return FileReport{LocalPath: s.Name, Reason: string(s.Reason), Link: s.Link}.Named(s.Path)
}

// Named returns f with the given name, which may contain any bytes.
func (f FileReport) Named(name string) FileReport {
	f.Name = strings.ToValidUTF8(name, "\uFFFD")
	if f.Name != name {
		f.Bytes = []byte(name)
	}
	return f
}
