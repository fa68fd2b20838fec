// This program is metrics-server, with its own flags, on a newer release of Kubernetes' libraries than it was made for.
//
// Those name OpenAPI definitions as the API does, and no longer by Go's import paths. So it renames them.
package main

import (
	"log"

	"github.com/spf13/pflag"
	"k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/util"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"sigs.k8s.io/metrics-server/cmd/metrics-server/app/options"
	"sigs.k8s.io/metrics-server/pkg/api"
	generated "sigs.k8s.io/metrics-server/pkg/api/generated/openapi"
)

func main() {
	settings := options.NewOptions()
	for _, flags := range settings.Flags().FlagSets {
		pflag.CommandLine.AddFlagSet(flags)
	}
	pflag.Parse()
	config, err := settings.ServerConfig()
	must(err)
	namer := openapi.NewDefinitionNamer(api.Scheme)
	config.Apiserver.OpenAPIConfig = server.DefaultOpenAPIConfig(renamed, namer)
	config.Apiserver.OpenAPIV3Config = server.DefaultOpenAPIV3Config(renamed, namer)
	completed, err := config.Complete()
	must(err)
	must(completed.RunUntil(server.SetupSignalHandler()))
}

func renamed(refer common.ReferenceCallback) map[string]common.OpenAPIDefinition {
	found := map[string]common.OpenAPIDefinition{}
	byPath := generated.GetOpenAPIDefinitions(func(path string) spec.Ref { return refer(util.ToRESTFriendlyName(path)) })
	for path, definition := range byPath {
		for index, dependency := range definition.Dependencies {
			definition.Dependencies[index] = util.ToRESTFriendlyName(dependency)
		}
		found[util.ToRESTFriendlyName(path)] = definition
	}
	return found
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
