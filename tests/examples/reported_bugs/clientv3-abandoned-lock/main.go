// Serves /job, which does some work under the mutex of etcd's own concurrency package.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/coreos/etcd/clientv3"
	"github.com/coreos/etcd/clientv3/concurrency"
	"github.com/coreos/etcd/etcdserver/api/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
)

// A worker runs one job at a time, and keeps its session between jobs.
type worker struct {
	sync.Mutex
	client  *clientv3.Client
	session *concurrency.Session
}

func (w *worker) ensureSession(ctx context.Context) error {
	if w.session != nil {
		select {
		case <-w.session.Done():
		default:
			return nil
		}
	}
	lease, err := w.client.Grant(ctx, 5)
	if err != nil {
		return err
	}
	w.session, err = concurrency.NewSession(w.client, concurrency.WithLease(lease.ID))
	return err
}

// isRefusal tells a definite answer of etcd from an error after which a request's outcome is unknown.
func isRefusal(err error) bool {
	answer, isAnswer := err.(rpctypes.EtcdError)
	return isAnswer && answer.Code() != codes.Unavailable && answer.Code() != codes.NotFound
}

func (w *worker) runJob() error {
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Second)
	defer cancel()
	w.Lock()
	defer w.Unlock()
	if err := w.ensureSession(ctx); err != nil {
		return err
	}
	mutex := concurrency.NewMutex(w.session, "/lock")
	if err := mutex.Lock(ctx); err != nil {
		if !isRefusal(err) {
			w.session.Orphan()
		}
		return err
	}
	time.Sleep(500 * time.Millisecond)
	if err := mutex.Unlock(ctx); err != nil {
		w.session.Orphan()
		return err
	}
	return nil
}

func main() {
	endpoints := strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	jobs := worker{client: client}
	http.HandleFunc("/{$}", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/job", func(w http.ResponseWriter, _ *http.Request) {
		if err := jobs.runJob(); err != nil {
			log.Println(err)
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:808"+os.Getenv("BALSA_REPLICA"), nil))
}
