module example/map

go 1.24
