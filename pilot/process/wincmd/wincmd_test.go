package wincmd_test

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/process/wincmd"
)

func TestLine(t *testing.T) {
	const shell = `C:\W\cmd.exe`
	const batch = `"` + shell + `" /d /v:off /s /c `
	for _, c := range []struct {
		argv          []string
		program, line string
	}{
		{[]string{"./a.exe", `"%`}, `.\a.exe`, ""},
		{[]string{shell, "/c", "echo", "a b"}, shell, ""},
		{[]string{shell, "/q", "/C", `echo "a" >b`}, shell, `"` + shell + `" /s /q /C "echo "a" >b"`},
		{[]string{"./a.BAT", "1", "", "x&calc", "a=b"}, shell, batch + `".\a.BAT 1 "" "x&calc" "a=b""`},
		{[]string{`C:\Program Files\npm.cmd`}, shell, batch + `""C:\Program Files\npm.cmd""`},
	} {
		program, line, err := wincmd.Line(c.argv[0], c.argv[1:], shell)
		if program != c.program || line != c.line || err != nil {
			t.Errorf("Line(%q) = %s, %s, %v; want %s, %s", c.argv, program, line, err, c.program, c.line)
		}
	}

	for _, arg := range []string{`"&calc`, "%PATH%", "a\nb"} {
		if _, line, err := wincmd.Line("a.cmd", []string{arg}, shell); err == nil {
			t.Errorf("a batch file got %q in the line %s", arg, line)
		}
	}
}

func TestFileNames(t *testing.T) {
	for _, c := range []struct {
		command, pathExt string
		want             []string
	}{
		{"python3.12", "", []string{"python3.12.com", "python3.12.exe", "python3.12.bat", "python3.12.cmd"}},
		{"npm", ".CMD;.VBS;.EXE", []string{"npm.cmd", "npm.exe"}},
		{"go.EXE", ".CMD", []string{"go.EXE"}},
	} {
		if got := wincmd.FileNames(c.command, c.pathExt); !slices.Equal(got, c.want) {
			t.Errorf("FileNames(%q, %q) = %q, want %q", c.command, c.pathExt, got, c.want)
		}
	}
}

func TestWithPATH(t *testing.T) {
	got := wincmd.WithPATH([]string{`=C:=C:\a`, `Path=C:\b`, "PathExt=.EXE"})
	if want := []string{`=C:=C:\a`, `PATH=C:\b`, "PathExt=.EXE"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
