module balsa/chainsaw

go 1.27.0

require github.com/kyverno/chainsaw v0.2.12
