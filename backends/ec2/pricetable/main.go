// Command pricetable makes the built-in table of prices without an account at Amazon. It reads
// catalogs/v8/aws/vms.csv of the public repository skypilot-org/skypilot-catalog:
//
//	go run ./backends/ec2/pricetable <vms.csv >new && mv new backends/ec2/prices.txt
//
// The table gets today's date, so take a fresh file.
package main

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func main() {
	rows, err := convert(os.Stdin)
	if err == nil {
		_, err = fmt.Print(ec2.TableHead(), "# Figures of catalogs/v8/aws/vms.csv in skypilot-org/skypilot-catalog.\n", rows)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "pricetable:", err)
		os.Exit(1)
	}
}

// convert returns the table rows for the types that are not special. If a region's zones have different
// prices, it uses the highest.
func convert(catalog io.Reader) (rows string, err error) {
	records, err := csv.NewReader(catalog).ReadAll()
	if err != nil {
		return "", err
	}
	regions := make(map[string][]iaas.Type)
	for _, record := range records {
		field := make(map[string]string)
		for i, name := range records[0] {
			field[name] = record[i]
		}
		if t, ok := typeOf(field); ok && field["Region"] != "" {
			regions[field["Region"]] = append(regions[field["Region"]], t)
		}
	}
	if len(regions) == 0 {
		return "", errors.New("the input has no prices: expected vms.csv, including its header line")
	}
	for _, region := range slices.Sorted(maps.Keys(regions)) {
		rows += ec2.Address{Region: region}.TableRows(ec2.HighestPrices(regions[region]))
	}
	return rows, nil
}

func typeOf(field map[string]string) (iaas.Type, bool) {
	var cores, gib, gpus float64
	_, err := fmt.Sscan(field["vCPUs"]+" "+field["MemoryGiB"]+" "+cmp.Or(field["AcceleratorCount"], "0"), &cores, &gib, &gpus)
	price, unpriced := iaas.ParseMoney(field["Price"])
	t := iaas.Type{Name: field["InstanceType"], Arch: ec2.Arch(field["Arch"]), Cores: int(cores), Memory: int64(gib * (1 << 30)), GPUs: int(gpus), Price: price}
	return t, err == nil && unpriced == nil && t.Arch != "" && !ec2.Special(t.Name)
}
