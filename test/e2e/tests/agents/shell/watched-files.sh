mkdir project; cp watched_files.py slot_files.py project
start_server
agent run app --detach --project project --python none --memory 256Mi -- /usr/bin/python3 watched_files.py
completes app
has app '[result, fence]' '[[],2]'
