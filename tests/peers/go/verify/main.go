// Command verify reads certificate chains as JSON, and prints for each "ok" or why crypto/x509 refuses it.
package main

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"os"
)

// A chain without a host is a client's.
type chain struct {
	Anchors, Shown [][]byte
	Host           string
}

func main() {
	var chains []chain
	if err := json.NewDecoder(os.Stdin).Decode(&chains); err != nil {
		log.Fatal(err)
	}
	for _, each := range chains {
		if err := verify(each); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}

func verify(c chain) error {
	leaf, err := x509.ParseCertificate(c.Shown[0])
	if err != nil {
		return err
	}
	options := x509.VerifyOptions{DNSName: c.Host, Roots: pool(c.Anchors), Intermediates: pool(c.Shown[1:])}
	if c.Host == "" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	_, err = leaf.Verify(options)
	return err
}

func pool(encoded [][]byte) *x509.CertPool {
	found := x509.NewCertPool()
	for _, each := range encoded {
		if certificate, err := x509.ParseCertificate(each); err == nil {
			found.AddCert(certificate)
		}
	}
	return found
}
