package failure_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/failure"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestStdoutCountsOnlyWithoutStderr(t *testing.T) {
	const library = "libnowhere.so.1"
	message := []byte(library + ": cannot open shared object file")
	failed := wire.Exit{Reason: wire.ExitProgram, Code: 1}
	e := failure.NewExplainer(failure.Job{Root: t.TempDir()})

	if got := e.ExplainOutputs(failed, tasks.OutputEnds{Stdout: message}); !strings.Contains(got, library) {
		t.Errorf("without stderr: got %q, want the library", got)
	}
	if got := e.ExplainOutputs(failed, tasks.OutputEnds{Stdout: message, Stderr: []byte("other")}); got != "" {
		t.Errorf("with stderr: got %q, want nothing", got)
	}
	notFound := wire.Exit{Reason: wire.ExitProgram, Code: 127}
	if got := e.ExplainOutputs(notFound, tasks.OutputEnds{Stdout: []byte("step 1")}); !strings.Contains(got, "127") {
		t.Errorf("with status 127: got %q, want its meaning", got)
	}
}

// The script hints.txt of cmd/zorilla runs the flags of the hints.
func TestExplain(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Setenv("XDG_CACHE_HOME", "")
	t.Setenv("TORCH_HOME", "")
	t.Setenv("NLTK_DATA", "")
	if err := os.MkdirAll(filepath.Join(home, ".cache", "torch", "hub"), 0o700); err != nil {
		t.Fatal(err)
	}

	for output, want := range map[string]string{
		"OSError: libabsent.so.1: cannot open shared object file: No such file or directory":                                              "libabsent.so.1",
		"W dso_loader.cc:64] dlerror: libcudart.so.11.0: cannot open shared object file\nValueError":                                      "",
		"OSError: lib$(id).so: cannot open shared object file":                                                                            "",
		"    raise child_exception_type(errno_num, err_msg, err_filename)\nFileNotFoundError: [Errno 2] No such file or directory: 'bwa'": "bioconda::bwa",
		"FileNotFoundError: [Errno 2] No such file or directory: 'bwa'":                                                                   "",
		`java.io.IOException: Cannot run program "dot": error=2, No such file or directory`:                                               "graphviz",
		"make: Rscript: No such file or directory\nmake: *** [Makefile:2: all] Error 127":                                                 "r-base",
		"/bin/sh: 1: Rscript: not found\nmake[1]: *** [Makefile:2: all] Error 127":                                                        "r-base",
		"java.lang.RuntimeException: Fontconfig head is null, check your fonts or fonts configuration":                                    "openjdk",
		"  File \"/env/torch/hub.py\", line 620, in download_url_to_file\nurllib.error.URLError: <urlopen error Network is unreachable>":  "TORCH_HOME",
		"multiprocessing/forkserver.py\n    _socket.socket.__init__(self, family)\nPermissionError: [Errno 1] Operation not permitted":    "spawn",
		"Please use the NLTK Downloader to obtain the resource":                                                                           "",
	} {
		e := failure.NewExplainer(failure.Job{Root: home})
		got := e.Explain(wire.Exit{Reason: wire.ExitProgram, Code: 1}, []byte(output))
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("Explain(%q) = %q, want %q in it", output, got, want)
		}
		if got := e.Explain(wire.Exit{Reason: wire.ExitProgram}, []byte(output)); got != "" {
			t.Errorf("Explain(%q) = %q after a success", output, got)
		}
	}
}
