package install

import (
	"testing"
	"testing/fstest"
)

func TestMacPlatform(t *testing.T) {
	for _, c := range []struct{ version, goarch, want string }{
		{"13.6.9", "amd64", "macosx_13_0_x86_64"},
		{"26.1", "arm64", "macosx_26_0_arm64"},
		{"", "arm64", "macosx_12_0_arm64"},
	} {
		plist := "<key>ProductUserVisibleVersion</key>\n\t<string>99</string>\n\t<key>ProductVersion</key>\n\t<string>" + c.version + "</string>\n"
		system := fstest.MapFS{"System/Library/CoreServices/SystemVersion.plist": {Data: []byte(plist)}}
		if got := macPlatform(system, c.goarch); got != c.want {
			t.Errorf("macOS %q on %s: got %s, want %s", c.version, c.goarch, got, c.want)
		}
	}
}
