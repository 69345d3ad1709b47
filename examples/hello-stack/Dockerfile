FROM host
WORKDIR /site
RUN echo "hello from the web service" > index.html
