module balsa/chainsaw

go 1.26.8

require github.com/kyverno/chainsaw v0.2.12
