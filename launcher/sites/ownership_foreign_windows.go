package sites

import (
	"io/fs"
	"slices"

	"golang.org/x/sys/windows"
)

// trustedOwners are the owners that do not stand for another user. A FAT file system gives all files to everyone.
var trustedOwners = []windows.WELL_KNOWN_SID_TYPE{windows.WinBuiltinAdministratorsSid, windows.WinLocalSystemSid, windows.WinWorldSid}

// untrustedReason returns the reason why another user may have created a file or directory, or "" if none can have.
// Like git, it checks only the owner, and not the access control list.
func untrustedReason(path string, _ fs.FileInfo) string {
	security, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION)
	if err != nil || security == nil {
		return "has an unknown owner"
	}
	owner, _, err := security.Owner()
	if err != nil || owner == nil {
		return "has an unknown owner"
	}

	me, err := windows.GetCurrentProcessToken().GetTokenUser()
	if (err == nil && owner.Equals(me.User.Sid)) || slices.ContainsFunc(trustedOwners, owner.IsWellKnown) {
		return ""
	}
	if name, _, _, err := owner.LookupAccount(""); err == nil {
		return "belongs to " + name
	}
	return "belongs to user " + owner.String()
}
