//go:build unix

package sites

import (
	"bufio"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"strings"
	"syscall"
)

// untrustedReason returns the reason why another user may have created or changed a file or directory, or "" if
// none can have.
func untrustedReason(_ string, info fs.FileInfo) string {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	if st.Uid != 0 && int(st.Uid) != os.Geteuid() {
		return "belongs to " + nameOf(st.Uid)
	}
	mode := info.Mode()
	switch {
	case mode&fs.ModeSymlink != 0: // the permissions of a symbolic link are not used
	case mode.Perm()&0o002 != 0:
		return fmt.Sprintf("is writable by all users (mode %04o)", mode.Perm())
	case mode.Perm()&0o020 != 0 && !ownGroup(st.Gid):
		return fmt.Sprintf("is writable by the group %s (mode %04o)", groupName(st.Gid), mode.Perm())
	}
	return ""
}

func nameOf(uid uint32) string {
	id := strconv.Itoa(int(uid))
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return "user " + id
}

func groupName(gid uint32) string {
	id := strconv.Itoa(int(gid))
	if g, err := user.LookupGroupId(id); err == nil {
		return g.Name
	}
	return id
}

// ownGroup reports whether gid is root's group, or a group whose only member is the user. Many systems
// give each user a group of the same name, and make the user's new files writable by that group.
func ownGroup(gid uint32) bool {
	if gid == 0 {
		return true
	}
	me, err := user.Current()
	if err != nil || me.Gid != strconv.Itoa(int(gid)) {
		return false
	}
	g, err := user.LookupGroupId(me.Gid)
	if err != nil {
		// The group is defined elsewhere, such as in LDAP. There, too, a user's private group has the same
		// number as the user.
		return me.Uid == me.Gid
	}
	return g.Name == me.Username && !hasOthers(g.Name, me.Username)
}

// hasOthers reports whether /etc/group lists a member of group other than member.
func hasOthers(group, member string) bool {
	f, err := os.Open("/etc/group")
	if err != nil {
		return false
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Split(lines.Text(), ":")
		if len(fields) < 4 || fields[0] != group {
			continue
		}
		for m := range strings.SplitSeq(fields[3], ",") {
			if m != "" && m != member {
				return true
			}
		}
	}
	return false
}
