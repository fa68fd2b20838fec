// This program starts cert-manager's controllers, its webhook or its CA injector, as its first argument says.
//
// cert-manager's own main packages are modules that have no published version. All the work is done by packages of
// its main module, so this one only reads the flags of the chart and starts those. It has no leader election, and
// only the self-signed and the CA issuer. The name of its module lets it import the internal package of the webhook.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/klog/v2"
	apiregistration "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	ctrl "sigs.k8s.io/controller-runtime"

	"github.com/cert-manager/cert-manager/internal/webhook"
	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	"github.com/cert-manager/cert-manager/pkg/controller"
	"github.com/cert-manager/cert-manager/pkg/controller/cainjector"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificate-shim/ingresses"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/selfsigned"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/revisionmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/clusterissuers"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/ca"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/selfsigned"
	"github.com/cert-manager/cert-manager/pkg/util"
	"github.com/cert-manager/cert-manager/pkg/webhook/options"
)

const workers = 2

var parts = map[string]func(context.Context) error{
	"controller": runControllers,
	"webhook":    runWebhook,
	"cainjector": runInjector,
}

func main() {
	ctrl.SetLogger(klog.Background())
	pflag.CommandLine.ParseErrorsAllowlist.UnknownFlags = true
	must(parts[os.Args[1]](ctrl.SetupSignalHandler()))
}

func runControllers(ctx context.Context) error {
	var settings controller.ContextOptions
	settings.DefaultIssuerKind, settings.DefaultIssuerGroup = "Issuer", "cert-manager.io"
	settings.CertificateRequestMinimumBackoffDuration = time.Hour
	settings.CertificateRequestMaximumBackoffDuration = time.Hour
	pflag.StringVar(&settings.ClusterResourceNamespace, "cluster-resource-namespace", "", "")
	pflag.Parse()
	factory, err := controller.NewContextFactory(ctx, settings)
	must(err)
	shared, err := factory.Build()
	must(err)
	var running errgroup.Group
	for _, construct := range controller.Known() {
		made, err := construct(factory)
		must(err)
		running.Go(func() error { return made.Run(workers, ctx) })
	}
	shared.SharedInformerFactory.Start(ctx.Done())
	shared.KubeSharedInformerFactory.Start(ctx.Done())
	http.HandleFunc("/livez", func(http.ResponseWriter, *http.Request) {})
	go func() { must(http.ListenAndServe(":9403", nil)) }() // for the chart's liveness probe
	return running.Wait()
}

func runWebhook(ctx context.Context) error {
	settings, err := options.NewWebhookConfiguration()
	must(err)
	options.AddConfigFlags(pflag.CommandLine, settings)
	pflag.Parse()
	server, err := webhook.NewCertManagerWebhookServer(klog.Background(), *settings)
	must(err)
	return server.Run(ctx)
}

func runInjector(ctx context.Context) error {
	must(certmanager.AddToScheme(scheme.Scheme))
	must(apiextensions.AddToScheme(scheme.Scheme))
	must(apiregistration.AddToScheme(scheme.Scheme))
	manager, err := ctrl.NewManager(util.RestConfigWithUserAgent(ctrl.GetConfigOrDie(), "cainjector"), ctrl.Options{})
	must(err)
	must(cainjector.RegisterAllInjectors(ctx, manager, cainjector.SetupOptions{
		EnableCertificatesDataSource: true,
		EnabledReconcilersFor: map[string]bool{
			cainjector.MutatingWebhookConfigurationName:   true,
			cainjector.ValidatingWebhookConfigurationName: true,
			cainjector.APIServiceName:                     true,
			cainjector.CustomResourceDefinitionName:       true,
		},
	}))
	return manager.Start(ctx)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
