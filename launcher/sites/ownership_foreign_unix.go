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

// foreign says how others can have had a hand in a file or directory; nothing when they
// cannot.
func foreign(info fs.FileInfo) string {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	if st.Uid != 0 && int(st.Uid) != os.Geteuid() {
		return "belongs to " + nameOf(st.Uid)
	}
	mode := info.Mode()
	switch {
	case mode&fs.ModeSymlink != 0: // its mode means nothing
	case mode.Perm()&0o002 != 0:
		return fmt.Sprintf("can be changed by everybody (mode %04o)", mode.Perm())
	case mode.Perm()&0o020 != 0 && !ownGroup(st.Gid):
		return fmt.Sprintf("can be changed by its group %s (mode %04o)", groupName(st.Gid), mode.Perm())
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

// ownGroup reports whether a group is root's, or that of the user alone: many systems give
// each user a group of the same name, and let it write all that the user makes.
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
		// The names come from elsewhere, such as LDAP; the numbers are alike there, too.
		return me.Uid == me.Gid
	}
	return g.Name == me.Username && !hasOthers(g.Name, me.Username)
}

// hasOthers reports whether the system's own list names members of a group beside one.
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
