package image

import (
	"encoding/json"
	"errors"
	"fmt"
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

	top, err := disk.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer top.Close()
	if err := top.Mkdir(rootName, 0o700); err != nil {
		return err
	}
	if err := img.Unpack(filepath.Join(dir, rootName), minFree); err != nil {
		return err
	}
	data, err := json.Marshal(img.Config)
	if err != nil {
		return err
	}
	return disk.ReplaceFile(top, configName, data, 0o600)
}

// Installed returns the root file system and the settings of the image that [Install] has unpacked into dir.
// It returns an error if dir or the root is a symbolic link, because an untrusted process may have filled dir.
func Installed(dir string) (root string, c Config, err error) {
	top, err := disk.OpenRoot(dir)
	if err != nil {
		return "", c, fmt.Errorf("open the unpacked image: %w", err)
	}
	defer top.Close()
	if info, err := top.Lstat(rootName); err != nil || !info.IsDir() {
		return "", c, errors.New("the unpacked image has no root directory")
	}

	data, err := disk.ReadSmall(disk.FS{Dir: top}, configName)
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		return "", c, fmt.Errorf("read the settings of the image: %w", err)
	}
	return filepath.Join(dir, rootName), c, nil
}
