// Pilot builds the pilot as the tests with daemons do, so that Go's build cache has its packages. Its argument is a
// directory for the result.
package main

import (
	"context"
	"log"
	"os"
	"runtime"

	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

func main() {
	finder := binary.New(binary.Options{Cache: os.Args[1]})
	_, err := finder.Find(context.Background(), "linux/"+runtime.GOARCH)
	finder.Close()
	if err != nil {
		log.Fatal(err)
	}
}
