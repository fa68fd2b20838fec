// This program lets Kubernetes' own Go types check a protobuf codec.
//
// Each line of its input is an object, in JSON or in protobuf, as a JSON string of base64. It decodes the object, and
// answers with a line that has both forms of it.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"log"
	"os"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes/scheme"
	apiregistration "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
)

type forms struct {
	JSON     json.RawMessage `json:"json"`
	Protobuf []byte          `json:"protobuf"`
	Error    string          `json:"error,omitempty"`
}

var codec = protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)

func formsOf(body []byte) forms {
	obj, kind, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, nil)
	if err != nil {
		return forms{Error: err.Error()}
	}
	obj.GetObjectKind().SetGroupVersionKind(*kind)
	return encoded(obj)
}

func encoded(obj runtime.Object) forms {
	var wire bytes.Buffer
	if err := codec.Encode(obj, &wire); err != nil {
		return forms{Error: err.Error()}
	}
	text, err := json.Marshal(obj)
	if err != nil {
		return forms{Error: err.Error()}
	}
	return forms{JSON: text, Protobuf: wire.Bytes()}
}

func main() {
	others := runtime.NewSchemeBuilder(apiextensions.AddToScheme, apiregistration.AddToScheme)
	if err := others.AddToScheme(scheme.Scheme); err != nil {
		log.Fatal(err)
	}
	in, out := json.NewDecoder(bufio.NewReader(os.Stdin)), json.NewEncoder(os.Stdout)
	for {
		var body []byte
		if err := in.Decode(&body); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := out.Encode(formsOf(body)); err != nil {
			log.Fatal(err)
		}
	}
}
