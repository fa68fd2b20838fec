//go:build suites

// Package programs imports the packages whose own tests are run, so that `go mod tidy` keeps what those need.
package programs

import (
	_ "github.com/google/gofuzz"
	_ "github.com/onsi/ginkgo/v2"
	_ "github.com/onsi/gomega" // for the project that kubebuilder makes
	_ "go.uber.org/goleak"
	_ "sigs.k8s.io/controller-runtime/pkg/envtest"
	_ "sigs.k8s.io/controller-runtime/pkg/metrics/filters"
	_ "sigs.k8s.io/gateway-api/conformance"
)
