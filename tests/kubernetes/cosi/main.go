// Runs the logic of COSI's controller on every BucketClaim, once a second. The controller's own
// program cannot be built from its published Go modules.
package main

import (
	"context"
	"log"
	"os"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/container-object-storage-interface/client/clientset/versioned"
	"sigs.k8s.io/container-object-storage-interface/controller/pkg/bucketclaim"
)

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	client, listener := versioned.NewForConfigOrDie(config), bucketclaim.NewBucketClaimListener()
	listener.InitializeBucketClient(client)
	for range time.Tick(time.Second) {
		ctx := context.Background()
		claims, err := client.ObjectstorageV1alpha1().BucketClaims("").List(ctx, meta.ListOptions{})
		if err != nil {
			log.Fatal(err)
		}
		for _, claim := range claims.Items {
			if claim.DeletionTimestamp != nil {
				err = listener.Update(ctx, &claim, &claim)
			} else if claim.Status.BucketName == "" {
				err = listener.Add(ctx, &claim)
			}
			if err != nil {
				log.Print(err)
			}
		}
	}
}
