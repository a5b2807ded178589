// This program calls getpid through the i386 ABI, and exits with the errno. The same number means writev on amd64.
package main

import "os"

func getpid() int32

func main() { os.Exit(int(max(-getpid(), 0))) }
