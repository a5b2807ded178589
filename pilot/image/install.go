package image

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Names in the directory that [Install] fills.
const (
	rootName   = "rootfs"
	configName = "config.json"
)

// Install unpacks the image at the path source for this host into the empty directory dir. See [Options] for temp
// and minFree.
func Install(source, dir, temp string, minFree int64) error {
	img, err := Open(source, Options{Arch: runtime.GOARCH, Temp: temp, MinFree: minFree})
	if err != nil {
		return err
	}
	defer img.Close()
	root := filepath.Join(dir, rootName)
	if err := os.Mkdir(root, 0o700); err != nil {
		return err
	}
	if err := img.Unpack(root, minFree); err != nil {
		return err
	}
	data, err := json.Marshal(img.Config)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, configName), data, 0o600)
}

// Installed returns the root file system and the settings of the image that [Install] has unpacked into dir.
// It returns an error if dir or the root is a symbolic link, because an untrusted process may have filled dir.
func Installed(dir string) (root string, c Config, err error) {
	root = filepath.Join(dir, rootName)
	for _, path := range []string{dir, root} {
		if info, err := os.Lstat(path); err != nil || !info.IsDir() {
			return "", c, errors.New("the unpacked image has no root directory")
		}
	}
	data, err := disk.ReadSmallFile(dir, configName)
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		return "", c, fmt.Errorf("read the settings of the image: %w", err)
	}
	return root, c, nil
}
