//go:build ec2

// Command zorilla-backend-ec2 serves ec2:// sites; zorilla starts it. It is built only with the
// tag ec2, since its client library takes minutes to compile.
//
//	zorilla-backend-ec2 prices REGION...
//
// fetches current prices from Amazon, to update the table that is built into zorilla.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/backends/ec2/sdk"
	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "zorilla-backend-ec2:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	switch {
	case len(args) > 1 && args[0] == "prices":
		return printPrices(ctx, args[1:])
	case len(args) > 0:
		return errors.New("this program is a plugin that zorilla starts; its only other use is: zorilla-backend-ec2 prices REGION [REGION ...]")
	}
	signal.Ignore(os.Interrupt, syscall.SIGHUP) // needed for the clean-up after Ctrl-C
	return serve(ctx)
}

// serve answers the launcher's requests.
func serve(ctx context.Context) error {
	helpers, err := ec2.NewHelperLog()
	if err != nil {
		return err
	}
	noInput, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}

	// Amazon's library passes these two files to a credential helper, which must not read the launcher's requests.
	requests := os.Stdin
	stderr := os.Stderr
	os.Stdin = noInput
	os.Stderr = helpers.File
	defer func() { os.Stderr = stderr }()

	return plugin.ServeCloud(ctx, requests, os.Stdout, func(ctx context.Context, u *url.URL, ask gat.Asker) (iaas.Cloud, error) {
		c, err := sdk.Open(ctx, u, ask, helpers)
		if err != nil {
			return nil, err
		}
		return c, nil
	})
}

func printPrices(ctx context.Context, regions []string) error {
	text := ec2.TableHead(time.Now().Format(time.DateOnly))
	for _, region := range regions {
		c, err := sdk.Open(ctx, &url.URL{Host: region}, nil, nil)
		if err != nil {
			return err
		}
		list, err := c.Prices(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", region, err)
		}
		text += ec2.Address{Region: region}.TableRows(slices.DeleteFunc(list, func(t iaas.Type) bool { return !ec2.InTable(t.Name) }))
	}
	_, err := fmt.Print(text)
	return err
}
