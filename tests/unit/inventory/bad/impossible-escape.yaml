# expect: 2 | inventory | out-of-range number | remove
cluster: "\UFFFFFFFF"
