# Configuration of golangci-lint v2. The import rules are in cmd/internal/repocheck/imports_test.go.
version: "2"
linters:
  default: none
  enable:
    - errcheck
    - govet
    - ineffassign
    - staticcheck
    - unused
    - errorlint
    - bodyclose
    - forbidigo
    - misspell
    - unconvert
    - usetesting
    - nolintlint
  settings:
    errcheck:
      exclude-functions:
        # The file may already have been removed.
        - os.Remove
        - os.RemoveAll
        - (*os.Root).Remove
        # These print messages, and their failure cannot be reported anywhere.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    staticcheck:
      # The QF checks are refactorings that an editor offers, not defects.
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for a condition, with a timeout
        - pattern: ^(time\.(After|AfterFunc|Tick|NewTimer|NewTicker)|context\.With(Timeout|Deadline)(Cause)?)$
          msg: use gat/x/timing, so that the test world can stop this timer while the laptop sleeps
        # The next three apply only to the files that are listed under exclusions.
        - pattern: ^os\.(Open|OpenFile|OpenRoot|OpenInRoot|Create|CreateTemp|ReadFile|WriteFile|ReadDir|Readlink|Stat|Lstat|Mkdir|MkdirAll|MkdirTemp|Remove|RemoveAll|Rename|Link|Symlink|Chmod|Chown|Lchown|Chtimes|Truncate|Chdir|DirFS|CopyFS)$
          msg: a job or an image controls this tree, so use disk.OpenRoot and the methods of os.Root
        - pattern: ^(filepath\.(Walk|WalkDir|Glob|EvalSymlinks)|(unix|syscall)\.(Open|Creat|Stat|Lstat|Access|Readlink|Mkdir|Mkfifo|Rmdir|Unlink|Rename|Link|Symlink|Chmod|Truncate|AT_FDCWD)|(elf\.Open|zip\.OpenReader)|disk\.(Remove|Replace|WriteFile|Paths|OpenRegular)|envdir\.Entries)$
          msg: a job or an image controls this tree, so use disk.FS, disk.Mover or disk.RemoveBelow
        - pattern: ^os\.Root\.(Open|OpenRoot|Create|ReadFile|WriteFile|FS)$
          msg: a job or an image controls this tree, and a named pipe would block, so use disk.FS, disk.OpenDir or disk.ReplaceFile
    nolintlint:
      require-specific: true
      require-explanation: true
  exclusions:
    rules:
      # Calls that take a path are forbidden in these files, which run unconfined in trees that a job or an
      # image controls. The other files of their packages handle the pilot's own directories, or run inside the job.
      - linters: [forbidigo]
        text: controls this tree
        path-except: "^(\
          staging/(changelist|collect|environments|harvest|harvest_links|harvest_temp|inputs|materialize|restore|workspace)\\.go|\
          staging/(changes|snapshot|tree)/|\
          pilot/compat/(batchjob/directory|mpi/(plan|socket))\\.go|\
          pilot/executor/(cover|home|image|inputs|packages|result|resume|searchpaths|siteinputs|submitted|taskexit|taskrunner|tasks|worker)\\.go|\
          pilot/executor/install/(activate|install|platform|recipe)\\.go|\
          pilot/executor/inventory/|\
          pilot/image/|\
          pilot/internal/discarded/|\
          pilot/process/workdir\\.go|\
          pilot/vm/(appliance/|hardware\\.go|mirror)|\
          launcher/software/internal/images/)"
      # The timers of a running session are in these packages. Package binary only waits for local programs.
      - linters: [forbidigo]
        text: use gat/x/timing
        path-except: ^(gat/[^/]*\.go|launcher/(internal/checkpoints|progress|provision|results|runner|session|sitefiles)/)
      - linters: [forbidigo]
        text: use gat/x/timing
        path: _test\.go$|^launcher/provision/(binary|internal/hosttest)/
      # Tests build the hostile trees, and notify_linux.go reads /proc.
      - linters: [forbidigo]
        text: controls this tree
        path: _test\.go$|/imagetest/|^staging/snapshot/notify_linux\.go$
      # Code that writes a file checks Close, or syncs the file first, unless the file is a
      # log, a lock or a cache. Everywhere else Close only releases a resource. Setting a
      # deadline fails only on a closed connection, whose next read or write fails too.
      - linters: [errcheck]
        text: '\.(Close|Set(Read|Write)?Deadline)` is not checked'
      # Tests and their fake peers ignore errors that their assertions would reveal.
      - linters: [errcheck]
        path: _test\.go$
      # A reader signals a clean end with io.EOF itself. An error that wraps io.EOF is a failure.
      - linters: [errorlint]
        source: '[!=]= io\.EOF\b'
        text: comparing with
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofmt]
