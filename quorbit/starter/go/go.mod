module my_protocol

go 1.19
