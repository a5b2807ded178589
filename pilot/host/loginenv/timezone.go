package loginenv

import (
	"io/fs"
	"os"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// zoneDir has a file for each time zone that this machine knows.
const zoneDir = "/usr/share/zoneinfo"

var (
	// zoneName matches a value of TZ that has the same meaning on all machines, unlike a path.
	zoneName = lazyregexp.New(`^[\w<][\w<>+,./:-]{0,63}$`)
	// zoneRule matches the start of a zone that needs no file, such as UTC0 or CET-1CEST.
	zoneRule = lazyregexp.New(`^([A-Za-z]{3,}|<[\w+-]+>)[-+]?\d`)
)

// TimeZone returns the zone of this machine's programs with the given variables, as a value of TZ. It returns "" if the zone
// has no such name, as on Windows.
func TimeZone(getenv func(string) string) string {
	name := strings.TrimPrefix(getenv("TZ"), ":")
	if name == "" || name == "/etc/localtime" {
		name, _ = os.Readlink("/etc/localtime") // a copy does not have the name
	}
	if _, zone, isFile := strings.Cut(name, "/zoneinfo/"); isFile {
		name = zone
	}
	if !zoneName.MatchString(name) {
		return ""
	}
	return name
}

// HasTimeZone reports whether this machine's programs understand a result of [TimeZone]. They would take any other for UTC.
func HasTimeZone(name string) bool {
	if !zoneName.MatchString(name) {
		return false
	}
	_, err := fs.Stat(os.DirFS(zoneDir), name)
	return err == nil || zoneRule.MatchString(name)
}
