# expect: 1 | inventory | no content | requorum init
# nothing here
