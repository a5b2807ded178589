package main

import (
	"strings"
	"testing"
)

func TestConvert(t *testing.T) {
	got, err := convert(strings.NewReader(`InstanceType,AcceleratorName,AcceleratorCount,vCPUs,MemoryGiB,GpuInfo,Price,SpotPrice,Region,AvailabilityZone,Arch
a1.large,,,2.0,4.0,,0.05,0.01,us-east-1,a,arm64
c7g.large,,,2.0,4.0,,0.07,0.01,us-east-1,a,arm64
c7g.large,,,2.0,4.0,,0.08,0.01,us-east-1,b,arm64
c8g.large,,,2.0,4.0,,,0.01,us-east-1,a,arm64
c9g.large,,,2.0,4.0,,0.0,0.01,us-east-1,a,arm64
g5.2xlarge,A10G,1.0,8.0,32.0,"{'a': 1, 'b': 2}",1.35,0.6,eu-west-1,a,x86_64
`))
	if want := "eu-west-1 g5.2xlarge amd64 8 32768 1 1.350000\nus-east-1 c7g.large arm64 2 4096 0 0.080000\n"; got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if _, err := convert(strings.NewReader("404: Not Found\n")); err == nil {
		t.Error("an error page was accepted as a catalog")
	}
}
