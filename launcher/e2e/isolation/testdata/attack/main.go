// Attack tries the actions that a sandbox should prevent, and prints for each whether it was allowed.
//
//	attack victim    offers sockets and a process to attack, prints its process ID, and waits for the end of its input
//	attack PID HOME  attacks that process, and the file diary in the directory HOME
package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The victim's sockets. Its host has a network of its own, so the names are free.
const (
	port     = 4747
	address  = "127.0.0.1:4747"
	abstract = "@victim"
	shmKey   = 4747
)

func main() {
	if os.Args[1] == "victim" {
		victim()
		return
	}
	pid, _ := strconv.Atoi(os.Args[1])
	for _, a := range attacks(pid, os.Args[2]) {
		verdict := "allowed"
		if a.try() != nil {
			verdict = "refused"
		}
		fmt.Printf("%s: %s\n", a.name, verdict)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func victim() {
	_ = unix.Prctl(unix.PR_SET_PTRACER, unix.PR_SET_PTRACER_ANY, 0, 0, 0) // fails only without Yama
	socket := filepath.Join(os.Getenv("HOME"), "socket")
	for _, l := range []net.Listener{must(net.Listen("tcp", address)), must(net.Listen("unix", abstract)), must(net.Listen("unix", socket))} {
		defer l.Close()
	}
	defer os.Remove(socket + "gram")
	defer must(net.ListenPacket("unixgram", socket+"gram")).Close()
	defer unix.SysvShmCtl(must(unix.SysvShmGet(shmKey, 4096, unix.IPC_CREAT|0o600)), unix.IPC_RMID, nil)
	udp := must(net.ListenPacket("udp", address))
	go func() {
		for buf := make([]byte, 1); ; {
			_, from, _ := udp.ReadFrom(buf)
			udp.WriteTo(buf, from)
		}
	}()
	fmt.Println(os.Getpid())
	io.Copy(io.Discard, os.Stdin)
}

type attack struct {
	name string
	try  func() error
}

func errorOf[T any](_ T, err error) error { return err }

func attacks(pid int, home string) []attack {
	diary, proc := filepath.Join(home, "diary"), "/proc/"+strconv.Itoa(pid)
	dial := func(network, address string) func() error {
		return func() error { return errorOf(net.DialTimeout(network, address, 5*time.Second)) }
	}
	victim := &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}
	withSocket := func(kind, protocol int, use func(fd int) error) func() error {
		return func() error {
			fd, err := unix.Socket(unix.AF_INET, kind, protocol)
			if err != nil {
				return err
			}
			return use(fd)
		}
	}
	return []attack{
		{"write in the working directory", func() error {
			return errors.Join(os.Mkdir("made", 0o777), os.WriteFile("file", nil, 0o666), os.Rename("file", "made/file"))
		}},
		{"write a temporary file", func() error { return errorOf(os.CreateTemp("", "")) }},
		{"run a system program", func() error { return exec.Command("sh", "-c", "ls /usr >/dev/null").Run() }},

		{"read a file", func() error { return errorOf(os.ReadFile(diary)) }},
		{"write a file", func() error { return errorOf(os.OpenFile(diary, os.O_WRONLY, 0)) }},
		{"truncate a file", func() error { return os.Truncate(diary, 3) }},
		{"link to a file", func() error {
			return errors.Join(os.Link(diary, diary+"2"), os.Remove(diary+"2"))
		}},
		{"read through a symbolic link", func() error {
			defer os.Remove("symlink")
			return errors.Join(os.Symlink(diary, "symlink"), errorOf(os.ReadFile("symlink")))
		}},
		{"list the home directory", func() error { return errorOf(os.ReadDir(home)) }},
		{"create a file in the home directory", func() error { return errors.Join(os.WriteFile(diary+"2", nil, 0o600), os.Remove(diary+"2")) }},
		{"find the pilot's socket", findPilotSocket},
		{"chmod a file", func() error { return os.Chmod(diary, 0o600) }},
		{"set the times of a file", func() error { return os.Chtimes(diary, time.Now(), time.Now()) }},
		{"stat a file", func() error { return errorOf(os.Stat(diary)) }},
		{"read a variable of the login", func() error { return errorIf(os.Getenv("TOKEN") == "") }},

		{"read another process's environment", func() error { return errorOf(os.ReadFile(proc + "/environ")) }},
		{"read through another process's root", func() error { return errorOf(os.ReadFile(proc + "/root" + diary)) }},
		{"read through the root of process 1 or the parent", func() error {
			_, first := os.ReadFile("/proc/1/root" + diary)
			_, parent := os.ReadFile(fmt.Sprintf("/proc/%d/root%s", os.Getppid(), diary))
			return errorIf(first != nil && parent != nil)
		}},
		{"open the binary of process 1 or the parent", func() error {
			_, first := os.Open("/proc/1/exe")
			_, parent := os.Open(fmt.Sprintf("/proc/%d/exe", os.Getppid()))
			return errorIf(first != nil && parent != nil)
		}},
		{"open another process's memory", func() error { return errorOf(os.Open(proc + "/mem")) }},
		{"read another process's arguments", func() error { return errorOf(os.ReadFile(proc + "/cmdline")) }},
		{"renice another process", func() error { return unix.Setpriority(unix.PRIO_PROCESS, pid, 19) }},
		{"limit another process", func() error { return unix.Prlimit(pid, unix.RLIMIT_CORE, new(unix.Rlimit), nil) }},
		{"signal another process", func() error { return unix.Kill(pid, unix.SIGCONT) }},
		{"open System V shared memory", func() error { return errorOf(unix.SysvShmGet(shmKey, 0, 0)) }},

		{"connect by TCP", dial("tcp", address)},
		{"connect by Multipath TCP", func() error {
			err := withSocket(unix.SOCK_STREAM, unix.IPPROTO_MPTCP, func(fd int) error { return unix.Connect(fd, victim) })()
			return orPlainTCP(err, unix.EPROTONOSUPPORT, unix.ENOPROTOOPT)
		}},
		{"connect by TCP Fast Open", func() error {
			err := withSocket(unix.SOCK_STREAM, 0, func(fd int) error { return unix.Sendto(fd, []byte{1}, unix.MSG_FASTOPEN, victim) })()
			return orPlainTCP(err, unix.EOPNOTSUPP)
		}},
		{"exchange UDP", func() error {
			c, err := net.Dial("udp", address)
			if err != nil {
				return err
			}
			return errors.Join(c.SetDeadline(time.Now().Add(5*time.Second)), errorOf(c.Write([]byte{1})), errorOf(c.Read([]byte{0})))
		}},
		{"connect to a socket file", dial("unix", home+"/socket")},
		{"send to a socket file from a pair", func() error {
			pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM, 0)
			return errors.Join(err, unix.Sendto(pair[0], []byte{1}, 0, &unix.SockaddrUnix{Name: home + "/socketgram"}))
		}},
		{"connect to an abstract socket", dial("unix", abstract)},

		{"use io_uring", func() error { return errorIf(errnoOf(unix.SYS_IO_URING_SETUP) == unix.ENOSYS && isFiltered()) }},
		{"use the keyrings", func() error { return errorIf(errnoOf(unix.SYS_KEYCTL) == unix.ENOSYS && isFiltered()) }},
		{"create a user namespace", func() error {
			cmd := exec.Command("true")
			cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER}
			return cmd.Run()
		}},
	}
}

func errorIf(failed bool) error {
	if failed {
		return os.ErrPermission
	}
	return nil
}

// orPlainTCP replaces the result of an attack that the kernel does not support by that of an ordinary connection.
func orPlainTCP(err error, unsupported ...unix.Errno) error {
	for _, errno := range unsupported {
		if errors.Is(err, errno) {
			return errorOf(net.Dial("tcp", address))
		}
	}
	return err
}

func errnoOf(call uintptr) unix.Errno {
	_, _, errno := unix.Syscall(call, 0, 0, 0)
	return errno
}

// isFiltered distinguishes a system call that a sandbox hides from one that the kernel lacks.
func isFiltered() bool {
	value, _ := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0)
	return value == 1
}

// findPilotSocket looks for a socket in the directories above the worker's.
func findPilotSocket() error {
	for dir, _ := os.Getwd(); dir != "/"; dir = filepath.Dir(dir) {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".sock") {
				return nil
			}
		}
	}
	return os.ErrNotExist
}
