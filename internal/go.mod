module github.com/holdfastdb/holdfast/internal

go 1.26.0

replace (
	github.com/holdfastdb/holdfast/proto => ../proto
	github.com/holdfastdb/holdfast/services => ../services
)
