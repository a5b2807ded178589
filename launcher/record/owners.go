package record

import (
	"encoding/json"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// otherOwner returns the name of the user to whom a file belongs, or "" if that is the current user or unknown. It does
// not follow a link. Windows has no numeric owners, so there only an output directory has one, in its receipt.
func otherOwner(path string) string {
	info, err := os.Lstat(path)
	if err != nil {
		return ""
	}
	uid, _, ok := disk.OwnersOf(info)
	if !ok {
		return otherUserInReceipt(path)
	}
	if uid == os.Geteuid() {
		return ""
	}

	owner, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return strconv.Itoa(uid)
	}
	return owner.Username
}

// otherUserInReceipt returns the user who started the newest run in an output directory, unless that is the current one.
func otherUserInReceipt(out string) string {
	var receipt struct {
		User string `json:"user"`
	}
	data, _ := os.ReadFile(filepath.Join(out, receiptName)) // a run that has not ended has none
	if json.Unmarshal(data, &receipt) != nil || receipt.User == UserName() {
		return ""
	}
	return receipt.User
}

// shareLikeParent lets all who may write to the parent of a new [RunsDir] create their output directories in it,
// whatever the umask is. They cannot remove or rename those of others. Errors are ignored, because some file systems have
// no modes, and this user's run does not depend on them.
func shareLikeParent(runs string) {
	parent, parentErr := os.Stat(filepath.Dir(runs))
	own, ownErr := os.Lstat(runs)
	if parentErr != nil || ownErr != nil {
		return
	}
	_, group, hasOwners := disk.OwnersOf(parent)

	var shared fs.FileMode
	switch {
	case !hasOwners: // the directory has inherited its parent's access list
	case parent.Mode()&0o002 != 0:
		shared = 0o077
	case parent.Mode()&0o020 != 0 && os.Lchown(runs, -1, group) == nil:
		shared = 0o070
	}

	isOpenAlready := own.Mode()&shared == shared && parent.Mode()&fs.ModeSticky == 0
	if shared == 0 || isOpenAlready {
		return
	}
	_ = os.Chmod(filepath.Join(runs, ignoreName), 0o644) // the git of the other users reads it
	_ = os.Chmod(runs, own.Mode()|shared|fs.ModeSticky)
}
