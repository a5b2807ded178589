package sites

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

const fileName = "sites.toml"

// Find returns the path of the sites file for a command that runs in dir. That is the file that flag names, which
// need not exist, or else the [UserFile]. The path is empty if there is no file, and the caller should then use
// [LocalSite].
//
// Find never chooses a file because it is in dir. A sites file runs commands as the user, and says where the user's
// credentials are sent, and dir may be a downloaded project.
func Find(dir, flag string) string {
	if flag != "" {
		return format.PathIn(dir, flag)
	}

	path, err := UserFile()
	if err != nil {
		return ""
	}
	if _, err := os.Lstat(path); err != nil {
		return ""
	}
	return path
}

// UserFile returns the path of the sites file in the user's configuration directory. The file may not exist.
func UserFile() (string, error) {
	config, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("find the sites file: %w", err)
	}
	return filepath.Join(config, "zorilla", fileName), nil
}

// IsUserFile reports whether path leads to the [UserFile].
func IsUserFile(path string) bool {
	own, err := UserFile()
	if err != nil {
		return false
	}
	if path == own {
		return true
	}

	a, errA := os.Stat(own)
	b, errB := os.Stat(path)
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// Command returns a command line for a hint, with --sites added if the command needs that flag to use the sites file at
// path. The path may be empty.
func Command(line, path string) string {
	if path == "" || IsUserFile(path) {
		return line
	}
	return line + " --sites " + usershell.Quote(path)
}

// Unread returns the path of the sites.toml in dir if the user may wrongly expect [Find] to choose it, and otherwise "".
// It does not open the file.
func Unread(dir, flag string) string {
	path := format.PathIn(dir, fileName)
	if _, err := os.Lstat(path); err != nil {
		return ""
	}
	if flag != "" || IsUserFile(path) {
		return ""
	}
	return path
}

// UnreadNote returns one line that explains how to use the file that [Unread] has returned.
func UnreadNote(path string) string {
	return fmt.Sprintf("%s is not read; if you trust that file, add --sites %s", path, usershell.Quote(path))
}

// CheckDefault returns an error if dir has an [Unread] file. Call it before work starts at sites that the user has not
// named, because the user may expect the sites of that file instead.
func CheckDefault(dir, flag string) error {
	path := Unread(dir, flag)
	if path == "" {
		return nil
	}

	err := fmt.Errorf("%s is read only if --sites names it, because it can run commands in your name, outside any sandbox", path)
	err = hint.Errorf(err, "if you trust that file, add --sites %s", usershell.Quote(path))
	if own := Find(dir, ""); own != "" {
		return hint.Errorf(err, "to use your own sites, add --site NAME, or --sites %s", usershell.Quote(own))
	}
	return hint.Errorf(err, "to use this machine, add --site local:")
}
